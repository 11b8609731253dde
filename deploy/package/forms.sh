# shellcheck shell=bash
# Part of `build`: a function make_FORM writes one file into the directory that it is given, and may use $scratch.
# $licenses is the file with the licence texts of the third-party code in the binary.
# shellcheck disable=SC2034,SC2154 # `build` and binary.sh share these variables.

all_forms=(wheel tarball deb rpm dependencies image)

# Prints why this machine cannot build a form, or nothing if it can.
obstacle_to() { # FORM PROCESSOR
  case $1 in
    wheel) [ -n "$(python_with_wheel)" ] || echo "it needs the Python package wheel; run: pip install wheel" ;;
    deb) have dpkg-deb || echo "dpkg-deb is missing; install the package dpkg" ;;
    rpm) have rpmbuild || echo "rpmbuild is missing; install the package rpm or rpm-build" ;;
    image)
      if ! docker info >/dev/null 2>&1; then
        echo "no Docker engine answers"
      elif [ "$2" != "$(uname -m)" ] && ! docker run --rm --platform "linux/$(debian_name "$2")" "$(base_image "$2")" \
        true >/dev/null 2>"$work/docker.log"; then
        echo "Docker cannot run $(base_image "$2"), which needs qemu-user-static: $(tail -n 3 "$work/docker.log")"
      fi
      ;;
  esac
}

# Prints the first Python on the PATH that can pack a wheel. A virtual environment may hide the system's Python.
python_with_wheel() {
  local python
  while IFS= read -r python; do
    if "$python" -c 'import tomllib, wheel' 2>/dev/null; then echo "$python" && return; fi
  done < <(type -ap python3)
}

# pip copies the files in .data/scripts as they are, so no Python starts in front of the binary.
make_wheel() {
  local minor=${glibc#2.} tags=() wheel_version python tree=$scratch/wheel
  python=$(python_with_wheel)
  minor=${minor%%.*}
  # pip before 20.3 knows glibc 2.17 only by its older name.
  if [ "$minor" -le 17 ]; then minor=17 tags=("manylinux2014_$processor"); fi
  tags+=("manylinux_2_${minor}_$processor")
  # Python writes 1.0.0-rc.1 as 1.0.0rc1.
  wheel_version=$(sed -E 's/-([a-z]+)\.?/\1/' <<<"$version")
  install -D "$binary" "$tree/highwater-$wheel_version.data/scripts/highwater"
  tar -C "$here/python" --exclude __pycache__ -c highwater | tar -C "$tree" --no-same-permissions -x
  install -D -m 644 -t "$tree/highwater-$wheel_version.dist-info" "$root/LICENSE" "$licenses"
  "$python" "$here/wheel_metadata.py" "$here/python/pyproject.toml" "$tree/highwater-$wheel_version.dist-info" \
    "$wheel_version" "${tags[@]}"
  "$python" -m wheel pack --dest-dir "$1" "$tree" >/dev/null
}

# Writes the files that belong below a prefix such as /usr/local.
fill_prefix() { # DIRECTORY
  mkdir -p "$1"/share/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,doc/highwater}
  install -D "$binary" "$1/bin/highwater"
  install -D -m 644 "$here/highwater.service" "$1/lib/systemd/system/highwater.service"
  install -D -m 644 "$here/highwater.toml" "$1/share/highwater/highwater.toml"
  install "$here/set-up" "$1/share/highwater"
  "${program[@]}" completions bash >"$1/share/bash-completion/completions/highwater"
  "${program[@]}" completions zsh >"$1/share/zsh/site-functions/_highwater"
  "${program[@]}" completions fish >"$1/share/fish/vendor_completions.d/highwater.fish"
  "${program[@]}" man "$1/share/man/man1" >/dev/null
  gzip -9n "$1"/share/man/man1/*.1
  cp -r --no-preserve=mode "$root"/{README.md,CHANGELOG.md,LICENSE,docs} "$licenses" "$1/share/doc/highwater"
  # Small systems leave share/doc out, so the files that other programs read lie elsewhere.
  cp -r --no-preserve=mode "$root"/deploy/{prometheus,grafana} "$1/share/highwater"
  # The manual names and links these files by their paths in the repository.
  mkdir "$1/share/doc/highwater/deploy"
  ln -s ../../../highwater/{prometheus,grafana} "$1/share/doc/highwater/deploy"
  (cd "$root" && cp -r --parents --no-preserve=mode deploy/helm proto/highwater/admin "$1/share/doc/highwater")
  PYTHONPATH=$root/docs/theme python3 -B "$here/source_links.py" "$1/share/doc/highwater"
}

make_tarball() {
  local name=highwater-$version-linux-$processor
  fill_prefix "$scratch/$name"
  tar -C "$scratch" --sort=name --owner=0 --group=0 --numeric-owner -czf "$1/$name.tar.gz" "$name"
}

# dpkg and rpm put 1.0.0~rc.1 before 1.0.0. Both packages use gzip, which their oldest versions can read.
make_deb() {
  local tree=$scratch/deb depends="libc6 (>= $glibc), passwd" architecture
  architecture=$(debian_name "$processor")
  if [[ $libraries = *libgcc_s* ]]; then depends+=', libgcc-s1 | libgcc1'; fi
  fill_prefix "$tree/usr"
  mv "$tree/usr/share/zsh"/{site-functions,vendor-completions}
  # Small systems keep only this file of share/doc.
  (cd "$tree/usr/share/doc/highwater" && { cat LICENSE && echo && cat THIRD-PARTY-LICENSES; } >copyright)
  rm "$tree/usr/share/doc/highwater"/{LICENSE,THIRD-PARTY-LICENSES}
  install -D -t "$tree/DEBIAN" "$here"/{postinst,prerm,postrm}
  (cd "$tree" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
  cat >"$tree/DEBIAN/control" <<END
Package: highwater
Version: ${version/-/\~}
Architecture: $architecture
Maintainer: ${DEBFULLNAME:-Highwater} <${DEBEMAIL:-root@localhost}>
Installed-Size: $(du -sk "$tree" | cut -f 1)
Depends: $depends
Recommends: ca-certificates
Section: net
Priority: optional
Description: Kafka-compatible, clustered event-streaming broker
 One program runs a node and manages a cluster. It needs no JVM and no
 ZooKeeper, and Kafka clients work with it unchanged.
END
  dpkg-deb --root-owner-group -Zgzip -z6 --build "$tree" "$1/highwater_${version}_$architecture.deb" >/dev/null
}

# rpmbuild reads the required libraries and their symbol versions from the binary.
make_rpm() {
  fill_prefix "$scratch/tree/usr"
  mkdir -p "$scratch/tree/usr/share/licenses/highwater"
  mv "$scratch/tree/usr/share/doc/highwater"/{LICENSE,THIRD-PARTY-LICENSES} "$scratch/tree/usr/share/licenses/highwater"
  rpmbuild -bb --target "$processor-linux" --define "_topdir $scratch/rpm" --define "_tmppath $scratch" \
    --define "_dbpath $scratch/database" --define "tree $scratch/tree" --define "highwater_version ${version/-/\~}" \
    --define "_rpmdir $1" --define "_rpmfilename highwater-$version-1.$processor.rpm" \
    "$here/highwater.spec" >"$scratch/log" 2>&1 || { cat "$scratch/log" >&2 && fail "rpmbuild failed"; }
}

make_dependencies() {
  "$here/licenses.py" "$processor" --list >"$1/highwater-$version-dependencies-$processor.tsv"
}

# An engine keeps one processor's image under a name. So the other processor's Debian comes under its own official name.
base_image() { # PROCESSOR
  case $1 in
    "$(uname -m)") echo debian:bookworm-slim ;;
    x86_64) echo amd64/debian:bookworm-slim ;;
    aarch64) echo arm64v8/debian:bookworm-slim ;;
  esac
}

make_image() {
  local architecture tag
  architecture=$(debian_name "$processor")
  tag=highwater:$version-$architecture
  install -D "$binary" "$scratch/context/target/release/highwater"
  cp "$licenses" "$scratch/context/target/release"
  cp "$root/LICENSE" "$scratch/context"
  install -D -t "$scratch/context/deploy/image" "$root"/deploy/image/*
  DOCKER_BUILDKIT=1 docker build --platform "linux/$architecture" --file "$root/deploy/Dockerfile" --tag "$tag" \
    --build-arg BINARY_STAGE=prebuilt --build-arg "BASE_IMAGE=$(base_image "$processor")" "$scratch/context" \
    >"$scratch/log" 2>&1 || { cat "$scratch/log" >&2 && fail "docker build failed"; }
  # A binary from a newer system may need a newer glibc than the image has.
  docker run --rm --platform "linux/$architecture" "$tag" --version >/dev/null ||
    fail "the binary does not run in the image; it needs glibc $glibc"
  docker save "$tag" | gzip -n >"$1/highwater-$version-image-$architecture.tar.gz"
}
