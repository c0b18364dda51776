# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2154
#
# The machinery of .ci/run, which lists the steps: running them, counting tests, and ending all that
# was started.

# The steps that run, by process group, and the group of the builds beside them. An interrupt ends
# them all.
declare -A running=()
beside=
# By step, when it began.
declare -A started=()
failed_steps=()
# Where a run within the step `make` leaves its counts.
totals=${WEFT_TOTALS-}
unset WEFT_TOTALS
# The signal that ends those groups. SIGINT is only passed on, because a run that a script has
# started in the background ignores it.
stop_signal=TERM

# Swift's crash reporter can hold the output open for ever after a crash; errors are shown anyway.
export SWIFT_BACKTRACE=${SWIFT_BACKTRACE:-enable=no}

# shellcheck source=.ci/compiler.sh
source .ci/compiler.sh
export WEFT_BIN_DIR=${WEFT_BIN_DIR:-$root/$build_folder/release}

# Each step has a directory in here, WEFT_LOGS, which is kept if the step fails.
logs=$root/.build/logs/$(date +%Y%m%d-%H%M%S)-$$

# --- What steps are made of ----------------------------------------------------------------------

# Runs one lane's tests; those of a name have a process of their own.
lane() {
  local lane=$1 tests
  shift
  for tests in "$@"; do
    built_tests "${tests%%[^A-Za-z]*}-$lane" --filter "^$tests" --no-parallel
  done
}

# Builds what later steps test; those say what is wrong if one does not build.
step_beside() {
  local step
  for step in "${later_steps[@]}"; do
    if [[ " $WEFT_LATER " == *" $step "* ]]; then "build_$step" || true; fi
  done
}

# The package manager locks its directory, so the step compile waits here for the background build.
build_compile() {
  .ci/swift build --build-tests
}

build_sanitize() {
  build_sanitized address
  build_sanitized thread
}

# Tests for one sanitizer: those that it has something to say about.
build_sanitized() {
  with_part "$1" run_swift build --build-tests --sanitize "$1" \
    --scratch-path ".build-${1:0:1}san" -debug-info-format "${WEFT_SYMBOLS:-none}"
}

# Runs a command for the part of the package that a sanitizer watches.
with_part() {
  local part=unsafe
  if [[ $1 == thread ]]; then part=threads; fi
  shift
  WEFT_PART=$part WEFT_STAMPS=1 "$@"
}

# The address sanitizer watches as well. `--sanitize` alone would take only one of the two.
build_fuzz() {
  WEFT_PART=fuzzing run_swift build -c release --product Fuzzer --scratch-path .build-fuzz \
    --sanitize fuzzer -Xswiftc -sanitize=fuzzer,address -Xcc -fsanitize=address \
    -Xswiftc -use-ld=lld -Xswiftc -assert-config -Xswiftc Debug
}

# Runs one fuzz target and shows what came of it. What it learns stays in .build-fuzz, what it
# finds too.
fuzz() {
  local target=$1 corpus=Tests/Fuzz/Corpora/$1 dictionary=Tests/Fuzz/Dictionaries/$1.dict
  local seconds=8 length=2048 findings=.build-fuzz/findings learned=.build-fuzz/learned/$1
  local log=$findings/$1.log status=0 options=()
  if [[ -n ${WEFT_SOAK-} ]]; then seconds=180; fi
  if [[ $target == worker ]]; then length=4096; fi
  if [[ -e $dictionary ]]; then options=(-dict="$dictionary"); fi
  mkdir -p "$findings" "$learned"
  # Seconds to judge an input are for a busy machine; all take milliseconds.
  WEFT_FUZZ_TARGET=$target ASAN_OPTIONS=detect_leaks=0 \
    .build-fuzz/release/Fuzzer -seed="${WEFT_SEED:-1}" \
    -max_total_time="${WEFT_FUZZ_SECONDS:-$seconds}" -max_len="$length" -rss_limit_mb=1024 \
    -timeout=60 -print_final_stats=1 "${options[@]}" -artifact_prefix="$findings/$target-" \
    "$learned" "$corpus" >"$log" 2>&1 || status=$?
  if ((status == 0)); then
    echo "$target: $(awk '/^stat::number_of_executed/ { print $2 }' "$log") inputs," \
      "$(grep -o 'cov: .* corp: [0-9]*' "$log" | tail -n 1)"
    return
  fi
  echo "== $target failed; the whole log is $log" >&2
  grep -aE 'broken promise|ERROR|Fatal error|SUMMARY|Test unit written' "$log" >&2 || true
  tail -n 20 "$log" >&2
  return "$status"
}

# Tests with a sanitizer in a build folder of its own: .build-asan or .build-tsan.
sanitized() {
  local sanitizer=$1 name=$1-$2
  shift 2
  with_part "$sanitizer" swift_test "$name" --skip-build --sanitize "$sanitizer" \
    --scratch-path ".build-${sanitizer:0:1}san" --skip '\.MachineCodeTests' "$@"
}

# The files of the repository, with a NUL after each. Works in another user's checkout, too.
files() {
  if git -c safe.directory='*' rev-parse --git-dir >/dev/null 2>&1; then
    git -c safe.directory='*' ls-files -z --cached --others --exclude-standard |
      while IFS= read -r -d '' file; do
        if [[ -f $file ]]; then printf '%s\0' "$file"; fi
      done
  else
    find . -path './.build*' -prune -o -type f -printf '%P\0'
  fi
}

# Finds undefined and unused names, wrong imports and unreachable code. The page has no type
# annotations, so findings about the types that TypeScript has guessed do not count.
lint_page() {
  local findings status=0
  findings=$(tsc --project Sources/Control/Observe/LivePage) || status=$?
  if ((status > 2)); then return "$status"; fi
  if grep -vE '^( |$)|error TS(2339|2345|2363|2365|2525):' <<<"$findings"; then return 1; fi
}

# Runs the linters on the files that standard input names, with a NUL after each.
lint() {
  local file line swift=() c=() python=() shell=() has_javascript=
  while IFS= read -r -d '' file; do
    case $file in
      Tests/Fuzz/Corpora/*) ;;
      *.swift) swift+=("$file") ;;
      *.[ch]) c+=("$file") ;;
      *.py) python+=("$file") ;;
      */LivePage/*.js) has_javascript=yes ;;
      *)
        read -r line <"$file" || continue
        if [[ $line == '#!'*sh ]]; then shell+=("$file"); fi
        if [[ $line == '#!'*python3* ]]; then python+=("$file"); fi
        ;;
    esac
  done
  if ((${#swift[@]} > 0)); then swift format lint --strict --parallel "${swift[@]}"; fi
  if ((${#c[@]} > 0)); then clang-format --dry-run -Werror "${c[@]}"; fi
  if ((${#python[@]} > 0)); then flake8 "${python[@]}"; fi
  if [[ -n $has_javascript ]]; then lint_page; fi
  if ((${#shell[@]} > 0)); then
    printf '%s\0' "${shell[@]}" |
      xargs -0 -n 8 -P "$(nproc)" shellcheck --external-sources --check-sourced
  fi
}

joined() {
  local IFS='|'
  echo "$*"
}

# Runs tests by the package manager.
swift_test() {
  local name=$1
  shift
  counted "$name" swift test --xunit-output "$scratch/$name.xml" "$@"
}

# Runs the built tests by themselves: of the package manager only one can run at a time, and it
# takes seconds to begin.
built_tests() {
  local name=$1
  shift
  NO_COLOR=1 counted "$name" "${bundle:-$build_folder/release}/weftPackageTests.xctest" \
    --testing-library swift-testing --xunit-output "$scratch/$name-swift-testing.xml" "$@"
}

# Runs a command that tests something, shows its output and notes how many tests there were. A
# failure shows in the numbers, so that later tests run all the same.
counted() {
  local name=$1 log=$WEFT_LOGS/$1.log status=0 shown tee counts
  shift
  # Not a plain pipe, which would wait for whoever inherited it and not only for the tests.
  exec {shown}> >(exec tee "$log")
  tee=$!
  "$@" >&"$shown" 2>&1 || status=$?
  exec {shown}>&-
  timeout 10 tail --pid="$tee" -f /dev/null || true
  counts=$(.ci/count-tests "$scratch/$name-swift-testing.xml" "$log" "$status")
  # A filter that matches nothing, because something was renamed, would look like success.
  if [[ $counts == "0 0 "* ]]; then
    echo ".ci/run: $name: no test ran" >&2
    counts="0 1 ${counts##* }"
  fi
  echo "$name $counts" >>"$step_counts"
  if [[ $counts != *" 0 "* ]]; then note_failures "$name" "$log"; fi
  echo "== $name: $(spelled "$counts")"
}

# Keeps what the end of the whole run says about failures, which may be all that is left of its
# output.
note_failures() {
  grep -aE -A 12 '^✘ .* recorded an issue|^[a-z0-9-]+: FAIL: ' "$2" | cut -c 1-300 | head -n 60 |
    sed "s/^/$1: /" >>"$scratch/failures" || true
}

# Considers only the counts of the current step.
no_failures() { awk '{ failed += $3 } END { exit failed > 0 }' "$step_counts"; }

# counted_script NAME COMMAND...: a script is one test, which has passed only if its last line says
# so and it has skipped no part (Tests/Clients/verdict.sh).
counted_script() {
  local name=$1 log=$WEFT_LOGS/$1.stdout counts="0 1 0"
  if "${@:2}" | tee "$log"; then
    if grep -aq '^[a-z0-9-]*: SKIPPED' "$log"; then
      counts="0 0 1"
    elif [[ $(tail -n 1 "$log") == *": PASS" ]]; then
      counts="1 0 0"
    fi
  fi
  echo "$name $counts" >>"$step_counts"
  no_failures
}

# "12 0 1" as people read it.
spelled() {
  local passed failed skipped
  read -r passed failed skipped <<<"$1"
  echo "$passed passed, $failed failed, $skipped skipped"
}

# The sum over the tests of all steps.
sum() {
  cat /dev/null "$scratch"/counts/*.counts 2>/dev/null |
    awk '{ passed += $2; failed += $3; skipped += $4 }
      END { print passed + 0, failed + 0, skipped + 0 }' || true
}

# --- Running them --------------------------------------------------------------------------------

counts_of() { echo "$scratch/counts/$1.counts"; }

logs_of() { echo "$logs/${1//[:,]/-}"; }

# Starts the background builds for the given steps that are among `later_steps`.
build_beside() {
  local step later=()
  for step in "$@"; do
    if [[ " ${later_steps[*]} " == *" $step "* ]]; then later+=("$step"); fi
  done
  if ((${#later[@]} == 0 || $# == 1)); then return; fi
  set -m
  # Not nice: as root, the package manager's threads reset their nice value.
  WEFT_LATER="${later[*]}" chrt --idle 0 "$root/.ci/run" --step beside "$scratch" \
    >"$scratch/beside.log" 2>&1 &
  beside=$!
  set +m
}

# Identifies the working tree, uncommitted files included, and the variables that change the tests.
fingerprint() {
  {
    files | sort -z | xargs -0 sha1sum
    env | grep '^WEFT_' | grep -vE "^WEFT_(CHECKPOINTS|LOGS${drawn_seed:+|SEED})=" | sort || true
  } | sha1sum | cut -d ' ' -f 1
}

is_preparation() { [[ $1 =~ ^(install|build|compile|release)(:|$) ]]; }

# Client scripts mostly wait, so they run side by side, unless WEFT_SOAK makes them judge times.
is_shared() { [[ $1 == clients:* && -z ${WEFT_SOAK-} ]]; }

# Whether the step needs the background builds, or must not run beside a compiler.
awaits_builds() {
  [[ $1 =~ ^(sanitize|fuzz|speed|vm) ||
    " ${lossless_parts[*]} ${lossless_clients[*]/#/clients:} " == *" $1 "* ]]
}

# Whether an earlier whole run passed this step on the same tree. A checkpoint holds the step's test
# counts. The steps that prepare the machine and the build always run.
has_passed() {
  [[ -n ${WEFT_CHECKPOINTS-} && -e $WEFT_CHECKPOINTS/$1 ]] && ! is_preparation "$1"
}

# Whether the step ran no test, or was a script that skipped a part.
was_skipped() { grep -qsx '[^ ]* 0 0 [1-9][0-9]*' "$(counts_of "$1")"; }

# Starts a step in a process group of its own, so that an interrupt reaches all that it started and
# nothing else. The output of a step that runs beside others is shown when the step ends.
start_step() {
  local step=$1
  local -x WEFT_LOGS
  if has_passed "$step"; then
    echo "== $step: passed earlier on this tree"
    cp "$WEFT_CHECKPOINTS/$step" "$(counts_of "$step")"
    return
  fi
  started[$step]=$SECONDS
  : >"$(counts_of "$step")"
  WEFT_LOGS=$(logs_of "$step")
  mkdir -p "$WEFT_LOGS"
  if ! is_shared "$step"; then echo "== $step"; fi
  if [[ -n $beside ]] && awaits_builds "$step"; then
    wait "$beside" || true
    beside=
  fi
  set -m
  if is_shared "$step"; then
    "$root/.ci/run" --step "$step" "$scratch" >"$WEFT_LOGS/output" 2>&1 &
  else
    "$root/.ci/run" --step "$step" "$scratch" &
  fi
  running[$!]=$step
  set +m
}

# end_step STEP STATUS
end_step() {
  local step=$1 seconds=$((SECONDS - ${started[$1]})) step_counts step_logs
  step_counts=$(counts_of "$step") step_logs=$(logs_of "$step")
  if is_shared "$step"; then echo "== $step" && cat "$step_logs/output"; fi
  if (($2 != 0)); then
    echo "== $step: failed after $seconds s" >&2
    failed_steps+=("$step")
    if is_shared "$step"; then note_failures "$step" "$step_logs/output"; fi
    # A last line without a failure would look like success.
    if no_failures; then echo "$step 0 1 0" >>"$step_counts"; fi
  elif was_skipped "$step"; then
    echo "== $step: SKIPPED, wholly or in part, after $seconds s"
  else
    echo "== $step: done in $seconds s"
    if [[ ${WEFT_CHECKPOINTS-} == */"$(fingerprint)" ]]; then
      cp "$step_counts" "$WEFT_CHECKPOINTS/$step"
    fi
  fi
  if (($2 == 0)); then rm -rf "$step_logs"; fi
  rmdir "$step_logs" "$logs" 2>/dev/null || true
}

# Waits until at most so many steps run.
await_steps() {
  local group step status
  while ((${#running[@]} > $1)); do
    for group in "${!running[@]}"; do
      if ((${#running[@]} > 1)) && kill -0 "$group" 2>/dev/null; then continue; fi
      step=${running[$group]} status=0
      wait "$group" || status=$?
      unset "running[$group]"
      end_step "$step" "$status"
      continue 2
    done
    sleep 0.2
  done
}

# Ends a process group: politely, so that it can remove its namespaces, and after a while by force.
end_group() {
  local seconds=20
  # In a trap, a bare `return` has the status of the interrupted command.
  if [[ -z $1 ]]; then return 0; fi
  kill "-$stop_signal" -- "-$1" 2>/dev/null || true
  # A run within the step `make` needs its own 20 s for its steps.
  if [[ ${running[$1]-} == make:* ]]; then seconds=30; fi
  timeout "$seconds" tail --pid="$1" -f /dev/null || true
  kill -KILL -- "-$1" 2>/dev/null || true
}

# Ends all that still runs, and shows what the unfinished scripts have printed.
clean_up() {
  local group enders=()
  trap '' INT TERM HUP PIPE
  for group in "$beside" "${!running[@]}"; do
    end_group "$group" &
    enders+=($!)
  done
  wait "${enders[@]}" || true
  for group in "${!running[@]}"; do
    tail -v -n 200 "$(logs_of "${running[$group]}")/output" 2>/dev/null || true
    # Any other signal may come from the time limit of a step that hangs.
    if [[ $stop_signal == INT ]]; then rm -rf "$(logs_of "${running[$group]}")"; fi
  done
  rmdir "$logs"/* "$logs" 2>/dev/null || true
  if ((${#running[@]} > 0)) && [[ -d $logs ]]; then
    echo "== logs: ${logs#"$root"/}" >&2 || true
  fi
  rm -rf "$scratch"
}

help() {
  echo "steps:"
  sed -nE '/^# [a-z0-9]+: /{ N; s/^# ([a-z0-9]+): (.*)\nstep_.*/  \1\t\2/p; }' "$root/.ci/run"
  echo "clients:SCRIPT[:PART,...], speed:SCRIPT:PART, vm:PART and test:PART run parts of those"
  echo "without a step: everything"
}

# Prints the steps, with `clients` and `speed` replaced by their scripts. Fails for an unknown step.
# The step compile, which ends the background build, moves before the lossless clients.
expand_steps() {
  local step
  for step in "$@"; do
    if ! declare -F "step_${step%%:*}" >/dev/null ||
      [[ $step == *:* && ! $step =~ ^(install|make|clients|speed|vm|test):. ]]; then
      echo ".ci/run: there is no step \"$step\"" >&2
      help >&2
      return 2
    fi
    case $step in
      clients)
        printf 'clients:%s\n' "${clients[@]}"
        if [[ " $* " == *" compile "* ]]; then echo compile; fi
        printf 'clients:%s\n' "${lossless_clients[@]}"
        ;;
      compile) if [[ " $* " != *" clients "* ]]; then echo compile; fi ;;
      speed) printf 'speed:%s\n' "${benchmarks[@]}" ;;
      *) echo "$step" ;;
    esac
  done
}

# run_steps LINES [keep-going]: a failure stops the run, once the steps of its kind have ended.
run_steps() {
  local steps step previous=
  mapfile -t steps <<<"$1"
  # Steps that run side by side must not each begin the build.
  if [[ $1 =~ (^|$'\n')clients: && " ${steps[*]} " != *" build "* ]]; then
    steps=(build "${steps[@]}")
  fi
  for step in "${steps[@]}"; do
    if is_shared "$step" && is_shared "$previous"; then
      await_steps $((client_lanes - 1))
    else
      await_steps 0
      if ((${#failed_steps[@]} > 0)) && [[ ${step%%:*} != "${previous%%:*}" || $step == make:* ]]
      then
        if [[ ${2-} != keep-going ]] || is_preparation "${failed_steps[-1]}"; then break; fi
      fi
      if [[ $step == clients:* && $previous == @(build|release) ]]; then
        build_beside "${steps[@]}"
      fi
    fi
    start_step "$step"
    previous=$step
  done
  await_steps 0
  end_group "$beside"
  beside=
}

# Names the steps that failed or were skipped, and ends with the counts, except after the demo.
report() {
  local step skipped=() counts
  if [[ -e $scratch/failures ]]; then cat "$scratch/failures" >&2; fi
  for step in "${!started[@]}"; do
    if was_skipped "$step"; then skipped+=("$step"); fi
  done
  if ((${#skipped[@]} > 0)); then echo "== skipped, wholly or in part: ${skipped[*]}"; fi
  if [[ -d $logs ]]; then echo "== logs: ${logs#"$root"/}" >&2; fi
  if ((${#failed_steps[@]} > 0)); then
    echo "== failed${WEFT_SEED:+ with WEFT_SEED=$WEFT_SEED}: ${failed_steps[*]}" >&2
  fi
  counts=$(sum)
  if [[ -n $totals ]]; then echo "all $counts" >"$totals"; fi
  if [[ $counts != "0 0 0" && ! -v 'started[demo]' ]]; then spelled "$counts"; fi
  ((${#failed_steps[@]} == 0))
}

# The tree that is checked out, if nothing is changed in it; nothing else is remembered as green.
clean_tree() {
  local git=(git -c 'safe.directory=*')
  [[ -n $("${git[@]}" status --porcelain 2>&1) ]] || "${git[@]}" rev-parse 'HEAD^{tree}'
}

run_everything() {
  local tree
  tree=$(clean_tree)
  if [[ -z ${CI-} ]]; then
    WEFT_CHECKPOINTS=$root/.build/checkpoints/$(fingerprint)
    export WEFT_CHECKPOINTS
    mkdir -p "$WEFT_CHECKPOINTS"
  fi
  # Make itself may be among what is missing.
  run_steps $'install\nmake:test\nmake:demo'
  report || return
  rm -rf .build/checkpoints
  if [[ -n $tree && $(clean_tree) == "$tree" ]]; then echo "$tree" >.build/passed; fi
}

main() {
  if [[ ${1-} == --step ]]; then
    scratch=$3
    step_counts=$(counts_of "$2")
    trap 'exit 130' INT TERM
    if [[ $2 == *:* ]]; then "step_${2%%:*}" "${2#*:}"; else "step_$2"; fi
    exit
  fi
  if [[ ${1-} == --fuzz ]]; then
    scratch=$3
    fuzz "$2" && touch "$scratch/fuzzed-$2"
    exit
  fi

  local steps
  scratch=$(mktemp -d)
  mkdir "$scratch/counts"
  trap clean_up EXIT
  trap 'stop_signal=INT; exit 130' INT
  trap 'exit 130' TERM HUP PIPE

  case ${1-} in
    '') run_everything ;;
    help) help ;;
    soak | night) soak "$@" ;;
    *)
      steps=$(expand_steps "$@")
      run_steps "$steps"
      report
      ;;
  esac
}
