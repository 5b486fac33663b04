# How .ci/run runs and times the steps of the Makefile.
# One step runs at a time, since many have short timeouts, in foreign tests or between servers.

logs=${CARGO_TARGET_DIR:-target}/ci
# The later steps of a tier use what these have built.
builds=" clippy build build-features operator-build release-build guided-build "
table=()
failures=0
skips=0

steps_of() { # TIER
  awk -v tier="$1" '$1 == tier { $1 = ""; print }' .ci/tiers
}

thorough_parts() {
  awk 'sub(/^thorough\//, "") && !seen[$1]++ { print $1 }' .ci/tiers
}

# It goes on after a failure, so that one run shows them all. Only a failed build ends the tier.
run_tier() { # TIER
  local step broken="" built=() start=$SECONDS
  for step in $(steps_of "$1"); do
    if [[ -n $broken ]]; then
      table+=("$(printf '%-24s NOT RUN, since %s has failed' "$step" "$broken")")
      continue
    fi
    run_step "$step" "${built[@]}"
    if [[ $builds == *" $step "* ]]; then
      built+=("--assume-old=$step")
      [[ $outcome != FAILED ]] || broken=$step
    fi
  done
  table+=("$(printf '%-33s %5d s wall' "-- $1" $((SECONDS - start)))" "")
}

# Adds the step to the table, and sets `outcome`.
run_step() { # STEP [MAKE_OPTION...]
  local log=$logs/$1.log seconds wall user system skipped TIMEFORMAT='%0R %0U %0S'
  printf '\n== %s (%d s so far)\n' "$1" "$SECONDS"
  outcome=ok
  # The step's output goes by descriptor 3, so only that of `time` is captured.
  { seconds=$({ time logged "$log" make --no-print-directory "$@" >&3 2>&3 3>&-; } 2>&1) || outcome=FAILED; } 3>&1
  read -r wall user system <<<"$seconds"
  # Rust's harness may have begun the line with the name of another test.
  mapfile -t skipped < <(grep --text --only-matching 'SKIPPED: .*' "$log" | sort --unique)
  skips=$((skips + ${#skipped[@]}))
  if [[ $outcome == FAILED ]]; then
    failures=$((failures + 1))
  elif [[ ${#skipped[@]} != 0 ]]; then
    outcome=skips
  fi
  table+=("$(printf '%-24s %-8s %5d s wall %5d s CPU' "$1" "$outcome" "$wall" $((user + system)))")
  echo "${table[-1]}"
  table+=("${skipped[@]/#/    }")
}

# Shows the output of a command, and keeps it. `tee` would wait for any server that a failed test leaves behind.
logged() { # LOG COMMAND...
  mkdir -p "$logs"
  : >"$1"
  (
    pid=$BASHPID
    tail --lines +1 --follow --sleep-interval 0.1 --pid "$pid" "$1" &
    exec "${@:2}" >>"$1" 2>&1
  ) | cat
}

finish() {
  printf '\n== %d s in all, %d failed, %d skipped; the logs are in %s\n' "$SECONDS" "$failures" "$skips" "$logs"
  printf '%s\n' "${table[@]}"
  [[ $failures == 0 ]] || exit 1
}
