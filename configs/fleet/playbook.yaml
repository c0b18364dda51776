# SPDX-License-Identifier: Apache-2.0
#
# Makes each host what the files of this folder say. See docs/guide/13-fleet.md.
- name: Prepare
  hosts: all
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the files
      ansible.builtin.command: weft check --strict {{ playbook_dir | quote }}
      delegate_to: localhost
      become: false
      run_once: true
      check_mode: false
      changed_when: false

    - name: Install Weft from a release
      ansible.builtin.shell:
        cmd: |
          set -o pipefail
          command -v weft >/dev/null || curl -fsSL {{ release_url | quote }}/install.sh | sh
        executable: /bin/bash
      register: install
      changed_when: install.stdout != ""
      when: release_url is defined

# The first host that fails gets its former files back, and ends the run.
- name: Configure Weft
  hosts: all
  become: true
  gather_facts: false
  serial: 1
  vars:
    former_files: /run/weft-former-files.tar
  tasks:
    - name: Save the host's files
      ansible.builtin.shell: |
        set -e
        mkdir -p /etc/weft
        cd /etc/weft
        umask 077
        ls -d weft.toml weft.d token 2>/dev/null | tar -cf {{ former_files }} -T -
      changed_when: false

    - name: Change the host
      block:
        # A clone of the repository has no token, and a host that has joined needs none.
        - name: Copy the token
          ansible.builtin.copy: {src: token, dest: /etc/weft/, mode: "0600"}
          diff: false
          when: (playbook_dir ~ '/token') is file

        - name: Copy the files
          ansible.builtin.copy: {src: "{{ item }}", dest: /etc/weft/, mode: "0644"}
          loop: [weft.toml, weft.d]

        - name: List the host's files
          ansible.builtin.find: {paths: /etc/weft/weft.d}
          register: installed

        - name: Delete those that are gone here
          ansible.builtin.file: {path: "/etc/weft/weft.d/{{ item }}", state: absent}
          loop: "{{ installed.files | map(attribute='path') | map('basename') | list }}"
          when: (playbook_dir ~ '/weft.d/' ~ item) is not file

        - name: Check the files against the host
          ansible.builtin.command: weftd --check /etc/weft/weft.toml
          changed_when: false

        - name: Start Weft
          ansible.builtin.systemd: {name: weft, state: started}
          register: start

        - name: Start Weft at boot
          ansible.builtin.systemd: {name: weft, enabled: true}

        # A new declaration yields until the other hosts have the same files, and a host that has
        # just started may wait for them too. The last play judges both.
        - name: Apply the files
          ansible.builtin.command: weft reload --json
          register: reload
          when: start is not changed
          changed_when: reload.rc != 0 or (reload.stdout | from_json).changed
          failed_when: >-
            reload.rc != 0 and (reload.rc != 1 or not reload.stdout or
            (reload.stdout | from_json).errors | reject('search', ' applies; |^after [0-9]+ s: ')
            | list | length > 0)

      rescue:
        - name: Restore the host's files
          ansible.builtin.shell: |
            set -e
            cd /etc/weft
            rm -rf weft.toml weft.d token
            tar -xpf {{ former_files }}
          changed_when: true

        # Weft may not be running.
        - name: Apply the restored files
          ansible.builtin.command: weft reload
          changed_when: true
          failed_when: false

        - name: Stop
          ansible.builtin.fail:
            msg: This host cannot run the files, and has its former ones again.

      always:
        - name: Delete the saved files
          ansible.builtin.file: {path: "{{ former_files }}", state: absent}
          changed_when: false

- name: Finish
  hosts: all
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Apply what has waited for the other hosts
      ansible.builtin.command: weft reload
      when: start is changed or reload.rc | default(0) != 0
      changed_when: true
      throttle: 1

    - name: Wait until containers can start
      ansible.builtin.command: weft wait
      changed_when: false
