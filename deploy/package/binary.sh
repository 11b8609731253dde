# shellcheck shell=bash
# Part of `build`: finds out what a binary is and what it needs, also if it is for another processor.
# shellcheck disable=SC2034,SC2154 # `build` and forms.sh share these variables.

have() { command -v "$1" >/dev/null; }

# Sets these variables:
#   processor  x86_64 or aarch64
#   glibc      the oldest glibc that has all the symbols of the binary
#   libraries  the shared libraries that the binary loads, one a line
#   binary     the path of a stripped copy
#   version    the version of Highwater
#   program    a command that runs Highwater on this machine. The first binary of a run provides it for all.
inspect() { # BINARY
  local header library
  [ -f "$1" ] || fail "there is no file $1"
  header=$(readelf --file-header -- "$1" 2>/dev/null) || fail "$1 is not a Linux program"
  case $header in
    *Machine:*X86-64*) processor=x86_64 ;;
    *Machine:*AArch64*) processor=aarch64 ;;
    *) fail "$1 is neither for x86_64 nor for aarch64" ;;
  esac

  # Packed relocations have a marker without a number. glibc reads them from 2.36 on.
  glibc=$(readelf --version-info --wide -- "$1" |
    sed -n 's/GLIBC_ABI_DT_RELR/GLIBC_2.36/; s/.*Name: GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort -V | tail -n 1)
  [ -n "$glibc" ] || fail "$1 does not load glibc; only builds for $processor-unknown-linux-gnu can be packed"
  libraries=$(readelf --dynamic --wide -- "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p')
  for library in $libraries; do
    case ${library%%.so.*} in
      libc | libm | libdl | libpthread | librt | libutil | ld-linux-* | libgcc_s) ;;
      *) fail "$1 loads $library, which other machines may lack; link that library statically" ;;
    esac
  done

  binary=$work/$processor/highwater
  mkdir "$work/$processor"
  strip_into "$(realpath -- "$1")" "$binary"
  chmod 755 "$binary"

  [ -z "$version" ] || return 0
  check_emulator "$processor"
  program=("$binary")
  if [ "$processor" != "$(uname -m)" ]; then program=("qemu-$processor" -L "$(foreign_root "$processor")" "$binary"); fi
  version=$("${program[@]}" --version </dev/null) || fail "$1 does not run on this machine"
  [[ $version =~ ^highwater\ ([0-9][^[:space:]]*) ]] || fail "$1 is not Highwater: its version is '${version%%$'\n'*}'"
  version=${BASH_REMATCH[1]}
}

# The usual `strip` knows only this machine's processor. LLVM's tools know all, and Rust comes with one of them.
strip_into() { # BINARY COPY
  local tool tools=(objcopy "$processor-linux-gnu-objcopy" llvm-objcopy)
  if [ "$processor" != "$(uname -m)" ] && have rustc; then
    tools+=("$(rustc --print target-libdir)/../bin/rust-objcopy")
  fi
  for tool in "${tools[@]}"; do
    if "$tool" --strip-all "$1" "$2" 2>>"$work/strip.log"; then return; fi
  done
  cat "$work/strip.log" >&2
  fail "no tool here can strip $1, which is for $processor; install the package binutils-multiarch or llvm"
}

# Prints the directory in which qemu finds the glibc of another processor.
foreign_root() { echo "${QEMU_LD_PREFIX:-/usr/$1-linux-gnu}"; }

check_emulator() { # PROCESSOR
  [ "$1" != "$(uname -m)" ] || return 0
  have "qemu-$1" && [ -d "$(foreign_root "$1")/lib" ] && return
  fail "a binary for $1 must run here to tell its version; install the packages qemu-user and \
libc6-$(debian_name "$1")-cross, or set QEMU_LD_PREFIX to a directory with that processor's glibc"
}

# Prints the name that Debian and Docker have for a processor.
debian_name() { if [ "$1" = x86_64 ]; then echo amd64; else echo arm64; fi; }
