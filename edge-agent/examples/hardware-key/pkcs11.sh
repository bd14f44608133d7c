#!/bin/sh
# A hardware key helper for a PKCS#11 token. It needs pkcs11-tool (OpenSC), od and mktemp.
#   pkcs11.sh SETTINGS public
#   pkcs11.sh SETTINGS sign DIGEST
# SETTINGS is a shell file, readable only by the agent's user, that sets MODULE (the library), TOKEN (its label), KEY_ID and PIN,
# and exports what the library needs.
set -eu

# shellcheck source=/dev/null
. "$1"
export PIN
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT

tool() { pkcs11-tool --module "$MODULE" --token-label "$TOKEN" --id "$KEY_ID" --output-file "$folder/result" "$@" >&2; }

case $2 in
  public) tool --read-object --type pubkey ;;
  sign)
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
