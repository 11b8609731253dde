# `build` lays out the files in %%{tree}. The scripts do what postinst, prerm and postrm do for the .deb.

# The binary is stripped already, and may be for another processor than rpmbuild's tools.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The examples in the manual must not add their interpreters to the requirements.
%global __requires_exclude_from ^/usr/share/
%global __provides_exclude_from ^/usr/share/
%global _binary_payload w6.gzdio
%global _binary_filedigest_algorithm 8
%global _buildhost localhost

Name: highwater
Version: %{highwater_version}
Release: 1
Summary: Kafka-compatible, clustered event-streaming broker
License: Apache-2.0
Requires(pre): /usr/sbin/useradd
# Newer versions of rpm ask which package provides the group of /etc/highwater.
Provides: user(highwater) group(highwater)

%description
One program runs a node and manages a cluster. It needs no JVM and no
ZooKeeper, and Kafka clients work with it unchanged.

%install
mkdir -p "%{buildroot}"
cp -a "%{tree}/." "%{buildroot}"

%pre
getent passwd highwater >/dev/null ||
  /usr/sbin/useradd --system --user-group --home-dir /var/lib/highwater --shell /usr/sbin/nologin highwater

%post
# Neither starts nor restarts the node. A first start with the sample config would form a cluster of one, and the nodes
# of a cluster must restart one at a time.
if [ "$1" = 1 ]; then
  echo "Edit /etc/highwater/highwater.toml, then run: systemctl enable --now highwater"
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  if systemctl is-active --quiet highwater; then
    echo "The node still runs the old version. Restart one node at a time: systemctl restart highwater"
  fi
fi

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
  systemctl disable --now highwater
fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ "$1" = 0 ] && [ -d /var/lib/highwater ]; then
  echo "The records in /var/lib/highwater and the user highwater are kept."
fi

%files
%defattr(-,root,root,-)
# The directory may come to hold keys and passwords.
%dir %attr(750,root,highwater) /etc/highwater
%config(noreplace) /etc/highwater/highwater.toml
/usr/bin/highwater
/usr/lib/systemd/system/highwater.service
/usr/share/bash-completion/completions/highwater
/usr/share/fish/vendor_completions.d/highwater.fish
/usr/share/zsh/site-functions/_highwater
/usr/share/highwater
%doc /usr/share/doc/highwater
%doc /usr/share/man/man1/*
