#!/bin/sh
# Usage: context.sh BINARY DIR
#
# Prepares the new or empty directory DIR, so that `docker build DIR` builds the image from an existing Linux binary,
# without a registry. DIR/out replaces the result of the Dockerfile's first stage.
set -eu
umask 022
binary=$1 dir=$2
repository=$(dirname "$0")/../..
dockerfile=$(tr -d '\r' <"$repository/Dockerfile")

mkdir -p "$dir/out/doc"
install -m 755 "$binary" "$dir/out/balsa"
install -m 644 "$repository/CHANGELOG.md" "$repository/LICENSE" "$repository/NOTICES" "$dir/out/doc"
cd "$dir"
printf '%s\n' "$dockerfile" | sed -n 's| /out/| out/|g; s|^RUN mkdir |mkdir |p' | sh -e
printf 'FROM scratch AS build\nCOPY out /out\n' >Dockerfile
printf '%s\n' "$dockerfile" | sed -n '/^FROM scratch$/,$p' >>Dockerfile
