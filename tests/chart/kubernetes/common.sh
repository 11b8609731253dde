# shellcheck shell=bash
# The addresses, cgroups and waits that the cluster's scripts share.
#
#   10.99.0.254    the control plane, and the clients of `run`     10.96.0.0/16    Services and load balancers
#   10.99.0.N      machine N                                       10.244.N.0/24   its pods
CONTROL_PLANE=254

fail() { echo "$*" >&2 && exit 1; }

# Repeats a command until it succeeds.
wait_until() { # DESCRIPTION COMMAND…
  local deadline=$((SECONDS + 240))
  until "${@:2}" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "waited four minutes until $1"
    sleep 0.3
  done
}

# Starts a program in the background, with a log in the current directory.
daemon() { "$@" >>"$1.log" 2>&1 & }

# Prints the host's pid of the cluster's first process. Fails if the cluster has ended.
cluster_pid() {
  local pid
  pid=$(cat "$CLUSTER/pid" 2>/dev/null) && grep -qzxF "$CLUSTER/bin/control-plane" "/proc/$pid/cmdline" 2>/dev/null &&
    echo "$pid"
}

mac_address() { printf '02:00:00:00:00:%02x' "$1"; }

# Connects this network namespace to the others. Fixed neighbours keep a lost machine silent, where ARP would report it
# as unreachable.
join_network() { # DEVICE NUMBER
  local other
  ip link set lo up
  ip link set "$1" address "$(mac_address "$2")" up
  ip address add "10.99.0.$2/24" dev "$1"
  ip route add 10.96.0.0/16 dev "$1"
  for other in $(seq "$MACHINES") $CONTROL_PLANE; do
    [ "$other" != "$2" ] || continue
    ip neighbour add "10.99.0.$other" lladdr "$(mac_address "$other")" dev "$1"
    ip route add "10.244.$other.0/24" via "10.99.0.$other"
  done
}

# Starts the DNS cache and the Service proxy of this network namespace.
serve_network() { # NUMBER NODE
  cat >Corefile <<END
. {
  bind 10.99.0.$1
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG admin
    ttl $DNS_CACHE
  }
  cache $DNS_CACHE
}
END
  daemon coredns
  # The size of the connection table is a setting of the host, and 0 leaves it alone.
  daemon kube-proxy --kubeconfig="$KUBECONFIG" --hostname-override="$2" --cluster-cidr=10.244.0.0/16 \
    --conntrack-max-per-core=0 --oom-score-adj=0
}

# Prints a line for each mounted hierarchy: its mount point, its type, and its controllers as in /proc/self/cgroup.
cgroup_hierarchies() {
  local controllers
  cut -d : -f 2 /proc/self/cgroup | while read -r controllers; do
    if [ -z "$controllers" ]; then
      [ ! -e /sys/fs/cgroup/unified/cgroup.procs ] || echo /sys/fs/cgroup/unified cgroup2
    elif [ -e "/sys/fs/cgroup/${controllers#name=}/tasks" ]; then
      echo "/sys/fs/cgroup/${controllers#name=} cgroup $controllers"
    fi
  done
}

# Makes a cgroup in each hierarchy, and prints their paths. The parent is the caller's cgroup, or the visible root.
make_cgroups() { # caller|root NAME
  local parent controllers
  cgroup_hierarchies | while read -r parent _ controllers; do
    [ "$1" = root ] || parent+=$(sed -n "s/^[0-9]*:$controllers://p" /proc/self/cgroup)
    mkdir "$parent/$2"
    echo "$parent/$2"
    # A new cpuset has no processors and no memory.
    if [ "$controllers" = cpuset ]; then cp "$parent"/cpuset.{cpus,mems} "$parent/$2"; fi
  done
}

enter_cgroups() { # FILE_OF_PATHS
  local path
  while read -r path; do echo "$BASHPID" >"$path/cgroup.procs"; done <"$1"
}

remove_cgroups() { # FILE_OF_PATHS
  local path
  while read -r path; do
    [ ! -d "$path" ] || wait_until "the cgroup $path is empty" find "$path" -depth -type d -delete
  done <"$1"
  rm "$1"
}

# Mounts /sys again, so that it shows only the devices and cgroups of the caller's new namespaces.
mount_own_sys() {
  local hierarchies path type controllers name
  hierarchies=$(cgroup_hierarchies)
  umount --recursive /sys/fs/cgroup
  mount -t sysfs sysfs /sys
  mount -t tmpfs cgroups /sys/fs/cgroup
  while read -r path type controllers; do
    mkdir "$path"
    mount -t "$type" -o "${controllers:-rw}" cgroup "$path"
    [[ $controllers != *,* ]] || for name in ${controllers//,/ }; do ln -s "$path" "/sys/fs/cgroup/$name"; done
  done <<<"$hierarchies"
}
