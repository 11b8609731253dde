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
Requires(post): /usr/sbin/useradd

%description
One program runs a node and manages a cluster. It needs no JVM and no
ZooKeeper, and Kafka clients work with it unchanged.

%install
mkdir -p "%{buildroot}"
cp -a "%{tree}/." "%{buildroot}"

%post
/usr/share/highwater/set-up

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
  systemctl disable --now highwater
fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ "$1" = 0 ] && [ -d /var/lib/highwater ]; then
  echo "The records in /var/lib/highwater, the config in /etc/highwater and the user highwater are kept."
fi

%files
%defattr(-,root,root,-)
/usr/bin/highwater
/usr/lib/systemd/system/highwater.service
/usr/share/bash-completion/completions/highwater
/usr/share/fish/vendor_completions.d/highwater.fish
/usr/share/zsh/site-functions/_highwater
/usr/share/highwater
%license /usr/share/licenses/highwater
%doc /usr/share/doc/highwater
%doc /usr/share/man/man1/*
