# Each bash reads this first. Nothing changes while the script waits, so a wait only advances the clock of its deadlines.
sleep() { SECONDS=$((SECONDS + 30 + ${1%.*})); }
