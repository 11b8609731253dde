# A machine for the test of the packages. With CAP_SYS_ADMIN and a cgroup namespace of its own, systemd can build the
# sandbox of a unit. The container is not privileged, so it sees none of the host's devices.
FROM debian:bookworm-slim
RUN rm -f /etc/dpkg/dpkg.cfg.d/docker /usr/sbin/policy-rc.d \
 && apt-get update && apt-get install -y --no-install-recommends systemd dbus man-db sudo \
 && systemctl mask systemd-binfmt.service systemd-sysctl.service systemd-modules-load.service \
    proc-sys-fs-binfmt_misc.automount sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount \
    sys-fs-fuse-connections.mount dev-hugepages.mount getty.target timers.target
ENV container=docker
STOPSIGNAL SIGRTMIN+3
# With cgroup v1 systemd needs only its own hierarchy.
CMD cgroups=/sys/fs/cgroup; [ ! -d $cgroups/systemd ] || cgroups=$cgroups/systemd; \
    mount -o remount,bind,rw $cgroups && exec /lib/systemd/systemd
