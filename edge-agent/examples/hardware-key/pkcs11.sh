#!/bin/sh
# A hardware key helper for a PKCS#11 token. It needs pkcs11-tool (OpenSC), cksum, flock, mktemp, od, setsid, stat and timeout.
#   pkcs11.sh SETTINGS public
#   pkcs11.sh SETTINGS sign DIGEST
# SETTINGS is a shell file, readable only by the agent's user, that sets MODULE (the library), TOKEN (its label), KEY_ID and PIN,
# and exports what the library needs. Tokens lock after a few wrong PINs, so a refused PIN is recorded in the file WRONG_PIN
# (default: SETTINGS.wrong-pin), and is not tried again until SETTINGS changes. The agent must be able to write that file.
set -eu

# shellcheck source=/dev/null
. "$1"
export PIN
umask 077

wrong_pin=${WRONG_PIN:-$1.wrong-pin}
settings=$(cksum <"$1")

# The agent shows the last line of standard error.
fail() { echo "$*" >&2; exit 1; }

if [ "$2" = sign ]; then
  # The agent kills a slow helper. The attempt runs in a session of its own, so that it still records a refused PIN, and
  # it keeps the lock, so that no other attempt starts before that.
  exec 9<"$1"
  flock 9
  setsid sh "$0" "$1" attempt "$3" &
  wait $!
  exit
fi

folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
trap exit PIPE

record_wrong_pin() {
  [ -w "$wrong_pin" ] || rm -f "$wrong_pin"
  [ -e "$wrong_pin" ] || owner=$(stat -c %u "$(dirname "$wrong_pin")")
  echo "$settings" >"$wrong_pin"
  # The agent must be able to read what a check as root has recorded.
  [ -z "${owner:-}" ] || chown "$owner" "$wrong_pin" 2>/dev/null || true
  sync
}

# Some tokens return a general error for a wrong PIN. Their flags then show that the attempt was counted.
was_pin_refused() {
  grep -q CKR_PIN_INCORRECT "$folder/log" && return
  grep -q C_Login "$folder/log" &&
    timeout 60 pkcs11-tool --module "$MODULE" --list-token-slots 2>&1 9<&- | sed 's/^ *token label *: //' |
    grep -F -x -A 3 -e "$TOKEN" | grep -q -e 'user PIN count low' -e 'final user PIN try'
}

tool() {
  timeout 60 pkcs11-tool --module "$MODULE" --token-label "$TOKEN" --id "$KEY_ID" --output-file "$folder/result" "$@" >"$folder/log" 2>&1 9<&- && return
  if was_pin_refused; then record_wrong_pin; fi
  fail "$(tr '\n' ' ' <"$folder/log")"
}

case $2 in
  public) tool --read-object --type pubkey ;;
  attempt)
    [ -w "$wrong_pin" ] || [ -w "$(dirname "$wrong_pin")" ] || fail "cannot write $wrong_pin; set WRONG_PIN to a file in the agent's state_dir"
    [ "$(cat "$wrong_pin" 2>/dev/null)" != "$settings" ] || fail "the token refused the PIN in $1, so it is not tried again"
    digits=$3
    while [ -n "$digits" ]; do
      rest=${digits#??}
      printf '%b' "\\0$(printf %o "0x${digits%"$rest"}")"
      digits=$rest
    done >"$folder/digest"
    tool --login --pin env:PIN --sign --mechanism ECDSA --input-file "$folder/digest"
    ;;
  *) echo "unknown command: $2" >&2; exit 2 ;;
esac
od -An -v -tx1 "$folder/result" | tr -d ' \n'
echo
