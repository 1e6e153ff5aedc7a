#!/bin/sh
# Installs ollie @VERSION@ for one user, or for all users if root runs it:
#
#   curl -fsSL @REPOSITORY@/releases/latest/download/install.sh | sh
#
# The script picks the archive for this machine, checks its signature and its sum, and tries the executable. Only then
# does it replace an older one, in one step. BIN_DIR names another directory than ~/.local/bin or, for root,
# /usr/local/bin.
set -eu

version=@VERSION@
url=@REPOSITORY@/releases/download/v$version
key=@KEY@

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

has() {
  command -v "$1" >/dev/null
}

# Prints the name of the directory in the archive for this machine. The archive is called after it.
name_for_machine() {
  case $(uname -m) in
    x86_64 | amd64) cpu=x86_64 ;;
    aarch64 | arm64) cpu=aarch64 ;;
    *) fail "cannot install ollie: there is no executable for $(uname -m)" ;;
  esac
  case $(uname -s) in
    Linux) echo "ollie-$cpu-unknown-linux-gnu" ;;
    Darwin) echo "ollie-$cpu-apple-darwin" ;;
    *) fail "cannot install ollie: there is no executable for $(uname -s)" ;;
  esac
}

download() {
  if has curl; then
    curl -fsSL -o "$1" "$url/$1" || fail "cannot download $url/$1"
  elif has wget; then
    wget -q -O "$1" "$url/$1" || fail "cannot download $url/$1"
  else
    fail "cannot download $url/$1: there is neither curl nor wget; install one of them"
  fi
}

# The signed comment has the version, so that an old release with its signature does not pass for a new one.
check_signature() {
  if ! has minisign; then
    echo "install.sh: only the sum is checked: there is no minisign here to check the signature" >&2
    return
  fi
  download SHA256SUMS.minisig
  comment=$(minisign -V -Q -P "$key" -m SHA256SUMS 2>/dev/null || true)
  [ "$comment" = "ollie $version" ] ||
    fail "cannot trust $url/SHA256SUMS: its signature is not that of ollie $version; do not use the files there"
}

check_sum() {
  grep " $1\$" SHA256SUMS >sum || fail "cannot check $url/$1: SHA256SUMS does not name it"
  if has sha256sum; then sha256sum -c sum; else shasum -a 256 -c sum; fi >/dev/null 2>&1 ||
    fail "cannot install $url/$1: it is damaged, since its SHA-256 sum is wrong; try again"
}

main() {
  if [ "$(id -u)" = 0 ]; then bin=${BIN_DIR:-/usr/local/bin}; else bin=${BIN_DIR:-$HOME/.local/bin}; fi
  # Work beside the executable, so that the last step is a rename.
  mkdir -p "$bin" && work=$(mktemp -d "$(cd "$bin" && pwd)/.ollie-XXXXXX") ||
    fail "cannot write to $bin; set BIN_DIR to another directory"
  bin=${work%/*}
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM
  cd "$work"
  name=$(name_for_machine)
  download SHA256SUMS
  check_signature
  download "$name.tar.gz"
  check_sum "$name.tar.gz"
  tar -xzf "$name.tar.gz" "$name/ollie" || fail "cannot unpack $name.tar.gz in $bin; is the disk full?"
  "$name/ollie" --version >/dev/null ||
    fail "cannot install ollie: the executable does not run here; on Linux it needs glibc 2.27 or later"
  mv -f "$name/ollie" "$bin/ollie"
  echo "installed $bin/ollie"
  # Another ollie may come first, such as that of a package.
  [ "$(command -v ollie)" = "$bin/ollie" ] || echo "put $bin first in your PATH, so that your shell finds it"
}

# Keep this line last, so that a script that has arrived only in part does nothing.
main
