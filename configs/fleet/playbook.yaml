# SPDX-License-Identifier: Apache-2.0
#
# Makes each host what the files of this folder say. See docs/guide/13-fleet.md.
- name: Configure Weft
  hosts: all
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the files
      ansible.builtin.command: weft check {{ playbook_dir | quote }}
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

    - name: Copy the token
      ansible.builtin.copy: {src: token, dest: /etc/weft/, mode: "0600"}
      diff: false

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

    - name: Start Weft
      ansible.builtin.systemd: {name: weft, state: started, enabled: true}

    - name: Apply the files
      ansible.builtin.command: weft reload --json
      register: reload
      changed_when: reload.rc != 0 or (reload.stdout | from_json).changed
      failed_when: reload.rc not in [0, 1]
      throttle: 1

    # A declaration that is new on a host yields until the other hosts have applied the same files.
    - name: Apply them again where that has failed
      ansible.builtin.command: weft reload
      when: reload.rc | default(0) != 0
      throttle: 1

    - name: Wait until containers can start
      ansible.builtin.command: weft wait
      changed_when: false
