#!/bin/sh
# Runs a command as root, with sudo if necessary. `weft demo` and many tests need root to create network namespaces.
set -eu
[ "$(id -u)" -ne 0 ] || exec "$@"
command -v sudo >/dev/null 2>&1 || { echo "$1 needs root to create network namespaces: run this as root, or install sudo" >&2; exit 1; }
own=$(env | sed -n 's/^\(WEFT_[A-Z_]*\)=.*/,\1/p' | tr -d '\n')
exec sudo --preserve-env="DOCKER_HOST,KIND_NODE_IMAGE,NO_COLOR,RUST_LOG,RUST_BACKTRACE$own" env PATH="$PATH" "$@"
