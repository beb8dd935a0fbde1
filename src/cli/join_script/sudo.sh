# Prints the password that sudo wants on the server $1, if any. It tries $2 before it asks.
sudo_password() (
  ssh -n "$1" 'sudo -k -n true 2> /dev/null' >&2
  case $? in 0) exit ;; 255) exit 1 ;; esac

  # sudo would take a command's input for further tries, so the password is verified by itself.
  server=$1 password=$2
  is_accepted() { printf '%s\n' "$password" | ssh "$server" "sudo -k -S -p '' true" > /dev/null 2>&1; }
  if test -z "$password" || ! is_accepted; then
    if test -t 0; then trap 'stty echo' EXIT && trap 'exit 1' HUP INT TERM && stty -echo; fi
    printf 'sudo password for %s: ' "$server" >&2
    IFS= read -r password
    echo >&2
    is_accepted || { echo "nothing was copied, because sudo on $server has refused the password" >&2; exit 1; }
  fi
  printf %s "$password"
)

# Runs the commands $3 as root on the server $1, whose password for sudo is $2.
as_root() {
  quoted=$(printf %s "$3" | sed "s/'/'\\\\''/g")
  { test -z "$2" || printf '%s\n' "$2"; cat; } | ssh "$1" "sudo -k -S -p '' sh -c '$quoted'"
}
on_old() { as_root "$from" "$from_password" "$1"; }
on_new() { as_root "$to" "$to_password" "$1"; }

from_password=$(sudo_password "$from" '') && to_password=$(sudo_password "$to" "$from_password") &&
