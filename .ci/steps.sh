# How .ci/run runs and times the steps of the Makefile.

logs=${CARGO_TARGET_DIR:-target}/ci
mkdir -p "$logs"
times=$(mktemp "$logs/times.XXXXXX")
make=(make --no-print-directory)
declare -A lanes=()

# Runs steps one after the other. It goes on after a failure, so that one run shows them all.
run() { # STEP...
  local step outcome seconds TIMEFORMAT='%0R %0U %0S'
  for step; do
    printf '\n== %s (%d s so far)\n' "$step" "$SECONDS"
    outcome=ok
    # The step's output goes by descriptor 3, so only that of `time` is captured.
    seconds=$({ time "${make[@]}" "$step" >&3 2>&3 3>&-; } 2>&1) || outcome=FAILED
    read -r wall user system <<<"$seconds"
    printf '%-22s %-6s %5d s wall %5d s CPU\n' "$step" "$outcome" "$wall" $((user + system)) | tee -a "$times"
  done 3>&1
}

stop_if_failed() {
  if grep -q FAILED "$times"; then exit 1; fi
}

# Runs steps in the background. With job control they get a process group, which `finish` can end.
start_lane() { # NAME NICENESS STEP...
  set -m
  (
    renice -n "$2" -p "$BASHPID" >/dev/null
    run "${@:3}"
  ) >"$logs/$1.log" 2>&1 </dev/null &
  lanes[$1]=$!
  set +m
}

# Shows the output of a lane until it ends.
await_lane() { # NAME
  local job=${lanes[$1]}
  tail --lines +1 --follow --pid "$job" "$logs/$1.log"
  unset "lanes[$1]"
  wait "$job"
}

finish() {
  local name
  for name in "${!lanes[@]}"; do
    kill -- "-${lanes[$name]}" 2>/dev/null || true
    if grep -q FAILED "$logs/$name.log"; then cat "$logs/$name.log"; fi
  done
  printf '\n== %d s in all\n' "$SECONDS"
  cat "$times"
  rm "$times"
}
trap finish EXIT
