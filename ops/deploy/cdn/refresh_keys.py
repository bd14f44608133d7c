#!/usr/bin/env python3
"""Keeps the public keys for haproxy.cfg current. If the site does not answer, the last keys stay in use."""

import argparse
import base64
import http.client
import json
import re
import ssl
import subprocess
import sys
import textwrap
import time
import urllib.request
from pathlib import Path

# After a key is revoked, players wait until the edge has its successor.
INTERVAL_SECONDS = 0.2
RETRY_SECONDS = 2
KEY_FILES = 8
# The DER encoding of a P-256 SubjectPublicKeyInfo, up to its coordinates (RFC 5480).
SPKI_PREFIX = bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d03010703420004")


def pem(key: dict[str, str]) -> str:
    point = b"".join(base64.urlsafe_b64decode(key[name] + "=") for name in "xy")
    if len(point) != 64 or not re.fullmatch(r"[\w-]+", key["kid"]):
        raise ValueError("the response has an invalid key")
    return f"-----BEGIN PUBLIC KEY-----\n{textwrap.fill(base64.b64encode(SPKI_PREFIX + point).decode(), 64)}\n-----END PUBLIC KEY-----\n"


def fetch(site: str, tls: ssl.SSLContext, directory: Path) -> dict[str, str]:
    """Returns the content of each file."""
    with urllib.request.urlopen(site.rstrip("/") + "/muster/jwks.json", timeout=5, context=tls) as response:
        keys = json.loads(response.read(1 << 20))["keys"][:KEY_FILES]
    files = {f"{number}.pem": pem(keys[min(number, len(keys) - 1)]) for number in range(KEY_FILES)}
    return files | {"keys.map": "".join(f"{key['kid']} {directory}/{number}.pem\n" for number, key in enumerate(keys))}


def install(files: dict[str, str], directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    for name, text in files.items():
        (directory / "new").write_text(text)
        (directory / "new").replace(directory / name)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("site", help="such as https://tv.example")
    parser.add_argument("--directory", type=Path, default=Path("/etc/haproxy/muster"), help="default: %(default)s")
    parser.add_argument("--reload", default="systemctl reload-or-restart haproxy", help="the command to run after a change; default: %(default)s")
    arguments = parser.parse_args()
    loaded: dict[str, str] = {}
    # Loading the trusted CAs costs more than a request.
    tls = ssl.create_default_context()
    while True:
        try:
            if (files := fetch(arguments.site, tls, arguments.directory.absolute())) != loaded:
                install(files, arguments.directory)
                subprocess.run(arguments.reload, shell=True, check=True)
                loaded = files
                print("loaded new keys", flush=True)
        except (OSError, ValueError, LookupError, TypeError, http.client.HTTPException, subprocess.CalledProcessError) as error:
            print(f"cannot refresh the keys: {error}", file=sys.stderr)
            time.sleep(RETRY_SECONDS)
        else:
            time.sleep(INTERVAL_SECONDS)


if __name__ == "__main__":
    main()
