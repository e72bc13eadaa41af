#!/usr/bin/env bash
# Runs a real Kubernetes cluster or Docker engine in namespaces, and removes it afterwards.
#
#   runtime.sh kubernetes|docker COMMAND…   runs the command inside
#   runtime.sh kubernetes|docker            prints how to enter, and waits for Ctrl-C or SIGTERM
#   runtime.sh install                      only fetches the programs into build/runtimes
#
# The cluster has a machine for each word of ZONES ("a b c a b"), named m1, m2 and so on. Inside,
# `load-image ARCHIVE` gives all machines an image, and `power off m1` and `power on m1` cut and restore the power.
#
# Everything runs in a box: a set of namespaces and cgroups that has no route to the outside, and in
# which the kernel's settings are read-only. Each machine is a box inside that one.
#
# Exit code 77 means that this machine can't run it.
set -euo pipefail
self=$(realpath "$0")
programs=$(realpath -m "$(dirname "$self")/../build/runtimes")
settings=$(dirname "$self")/runtime
hierarchies=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

skip() {
  echo "skipped: $*" >&2
  exit 77
}

await() { # command…
  local end=$((SECONDS + 300))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || { echo "gave up waiting for: $*" >&2 && return 1; }
    sleep 1
  done
}

check_machine() {
  [ "$(id -u)" = 0 ] || skip "this needs root"
  unshare -pfnmuiC true || skip "this needs namespaces"
  hash ip pgrep nsenter setpriv openssl || skip "a program is missing"
  for h in "${hierarchies[@]}"; do
    [[ -w /sys/fs/cgroup/$h/tasks && ! -L /sys/fs/cgroup/$h ]] || skip "this needs cgroup v1, with a separate hierarchy for $h"
  done
}

# Debian's packages are only unpacked, so no service starts.
install_programs() (
  [ ! -e "$programs/pause.tar" ] || exit 0
  grep -qs bookworm /etc/os-release && hash micromamba go || skip "fetching the programs needs Debian 12, micromamba and Go"
  mkdir -p "$programs"/{debs,pause}
  [ -x "$programs/conda/bin/kubelet" ] || micromamba create -y -p "$programs/conda" -c conda-forge \
    kubernetes-{server,node,client}=1.34.3 kubernetes-helm etcd coredns docker-compose
  cd "$programs/debs"
  apt-get download containerd runc containernetworking-plugins docker.io tini iptables libip4tc2 libip6tc2 libxtables12 \
    libnetfilter-conntrack3 libnfnetlink0 nftables libnftables1 libnftnl11 libjansson4 libedit2 libmnl0
  for deb in *.deb; do dpkg -x "$deb" ../debian; done

  # A pod's first process only has to sleep.
  cd ../pause
  echo 'package main; import "time"; func main() { time.Sleep(1 << 62) }' >pause.go
  CGO_ENABLED=0 go build -o pause pause.go
  tar -cf layer.tar --mode 755 pause
  printf '{"os":"linux","architecture":"%s","config":{"Entrypoint":["/pause"]},"rootfs":{"type":"layers","diff_ids":["sha256:%.64s"]}}' \
    "$(go env GOARCH)" "$(sha256sum layer.tar)" >config.json
  echo '[{"Config":"config.json","RepoTags":["localhost/pause:1"],"Layers":["layer.tar"]}]' >manifest.json
  tar -cf ../pause.tar manifest.json config.json layer.tar
  rm -r "$programs/pause"
)

# Boxes

own_cgroup() { echo "/sys/fs/cgroup/$1$(sed -En "s/^[0-9]+:(name=)?$1://p" /proc/self/cgroup)"; }

# become_box replaces this shell with a box, whose first process runs a function of this file. The
# box's cgroups are below the caller's, so the caller's limits still hold.
become_box() { # name function argument…
  for h in "${hierarchies[@]}"; do
    parent=$(own_cgroup "$h")
    mkdir -p "$parent/$1"
    [ "$h" != cpuset ] || for f in cpuset.cpus cpuset.mems; do cat "$parent/$f" >"$parent/$1/$f"; done
    echo $BASHPID >"$parent/$1/cgroup.procs"
  done
  exec setpriv --pdeathsig KILL unshare -pfnmuiC --mount-proc --kill-child "$self" as-box "${@:2}"
}

seal_box() {
  umount -R /sys/fs/cgroup
  mount -t sysfs -o ro sysfs /sys
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for h in "${hierarchies[@]}"; do
    mkdir "/sys/fs/cgroup/$h"
    mount -t cgroup -o "${h/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$h"
  done
  mount -t tmpfs tmpfs /run
  for dir in /proc/sys/{vm,kernel,fs}; do mount --bind -o ro "$dir" "$dir"; done
  ip link set lo up
  echo 1 >/proc/sys/net/ipv4/ip_forward # each network namespace has its own
}

# The programs create files in these folders.
overlay_folders() {
  for dir in /etc /opt /usr/libexec /var/lib; do
    mkdir -p {upper,work}"$dir"
    mount -t overlay -o "lowerdir=$dir,upperdir=$BOX/upper$dir,workdir=$BOX/work$dir" overlay "$dir"
  done
  rm -f /etc/{resolv.conf,hosts}
  echo "nameserver 127.0.0.1" >/etc/resolv.conf
  echo "127.0.0.1 localhost $HOSTNAME" >/etc/hosts
}

daemon() { "$@" >>"$1.log" 2>&1 & }

# Docker

box_docker() {
  overlay_folders
  mkdir -p .docker/cli-plugins
  ln -s "$programs/conda/bin/docker-compose" .docker/cli-plugins/
  echo '{}' >daemon.json
  daemon dockerd --config-file daemon.json --data-root "$BOX/docker" --host "$DOCKER_HOST" \
    --oom-score-adjust 0 --default-ulimit "nofile=$(ulimit -Hn)" --dns 127.0.0.1
  await docker version
}

# Kubernetes

box_kubernetes() {
  overlay_folders
  ip link add br0 up address 02:00:00:00:00:01 type bridge
  ip address add 10.250.0.1/24 dev br0
  ip address add 10.250.0.53/24 dev br0
  echo "nameserver 10.250.0.53" >/etc/resolv.conf
  route_pods 0
  start_control_plane
  for n in $(machines); do
    mkdir -p "m$n"/{lib,log}
    supply_power "$n" &
  done
  volumes | kubectl create --validate=false -f -
  for n in $(machines); do await kubectl wait --for condition=Ready "node/m$n"; done
  load-image "$programs/pause.tar"
  await kubectl get serviceaccount default
}

machines() { seq "$(wc -w <<<"$ZONES")"; }

route_pods() { # the own machine's number
  for other in $(machines); do
    [ "$other" = "$1" ] || ip route add "10.244.$other.0/24" via "10.250.0.1$other"
  done
}

start_control_plane() {
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens
  sed "s/TOKEN/$token/" "$settings/kubeconfig.yaml" >config
  openssl genrsa -out sa.key 2048
  daemon etcd --data-dir etcd --unsafe-no-fsync
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 10.250.0.1 \
    --token-auth-file tokens --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 \
    --service-account-key-file sa.key --service-account-signing-key-file sa.key \
    --service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP \
    --feature-gates PodTopologyLabelsAdmission=true
  await kubectl get --raw /readyz
  daemon kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 \
    --service-account-private-key-file sa.key --root-ca-file certs/apiserver.crt
  daemon kube-scheduler --kubeconfig config --leader-elect=false --secure-port 0
  daemon coredns -conf "$settings/Corefile"
}

# Each volume serves one claim, and follows its pod to any machine.
volumes() {
  cat "$settings/storageclass.yaml"
  for i in {1..40}; do
    mkdir -p "volumes/$i"
    sed "s|NUMBER|$i|; s|FOLDER|$BOX/volumes/$i|" "$settings/volume.yaml"
  done
}

# supply_power runs a machine whenever its folder has no file named off.
supply_power() { # number
  cd "m$1"
  while :; do
    ip link delete "m$1" 2>/dev/null || true
    while [ -e off ]; do sleep 1; done
    become_box "m$1" machine "$1" 3</proc/self/ns/net &
    echo $! >pid
    wait $! || touch off
  done
}

box_machine() { # number; file descriptor 3 is the outer box's network
  hostname "m$1"
  ip link add eth0 up type veth peer "m$1" netns /proc/self/fd/3
  nsenter --net=/proc/self/fd/3 ip link set "m$1" up master br0
  exec 3<&-
  ip address add "10.250.0.1$1/24" dev eth0
  ip route add default via 10.250.0.1
  route_pods "$1"
  mount --bind lib /var/lib
  mount --bind log /var/log
  mount --bind /dev/null /dev/kmsg
  # The kubelet insists on these machine-wide values, so it reads them from private files.
  for value in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    echo "${value#*=}" >"/run/${value#*/}"
    mount --bind "/run/${value#*/}" "/proc/sys/${value%=*}"
  done
  mount --make-rshared /
  mkdir /run/networks
  sed "s/NUMBER/$1/" "$settings/pods.conflist" >/run/networks/pods.conflist
  sed "s|PROGRAMS|$programs|" "$settings/containerd.toml" >containerd.toml
  daemon containerd --config containerd.toml --address "$PWD/containerd.sock"
  await ctr --address containerd.sock version
  daemon kubelet --config "$settings/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.250.0.1$1" \
    --container-runtime-endpoint "unix://$PWD/containerd.sock" --max-open-files "$(ulimit -Hn)" --housekeeping-interval 60s \
    --node-labels "topology.kubernetes.io/zone=$(cut -d ' ' -f "$1" <<<"$ZONES")"
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
}

# Outside the boxes

wrapper() { # file command…
  printf '#!/bin/bash\nexec %s"$@"\n' "$(printf '%q ' "${@:2}")" >"$1"
  chmod +x "$1"
}

write_commands() {
  local libraries
  libraries=$(echo "$programs"/debian/usr/lib/*-linux-gnu)
  mkdir bin
  wrapper bin/nft env LD_LIBRARY_PATH="$libraries" "$programs/debian/usr/sbin/nft"
  for name in iptables ip6tables; do
    wrapper bin/$name env LD_LIBRARY_PATH="$libraries" XTABLES_LIBDIR="$libraries/xtables" "$programs/debian/usr/sbin/xtables-nft-multi" $name
  done
  wrapper bin/modprobe false # modules are machine-wide
  wrapper bin/power "$self" power
  wrapper bin/load-image "$self" load-image
}

remove_cgroups() {
  for h in "${hierarchies[@]}"; do
    dir=$(own_cgroup "$h")/${BOX##*/}
    [ ! -d "$dir" ] || find "$dir" -depth -type d -delete || return 1 # in a trap, a bare return gives the exit code of the script
  done
}

clean_up() {
  trap '' INT TERM HUP PIPE
  # The kernel kills all processes of a box together with the first one.
  [ -z "$box" ] || { kill -KILL "$box" && wait "$box"; } 2>/dev/null || true
  [ -e "$BOX/ready" ] || tail -n 10 "$BOX"/*.log "$BOX"/m*/*.log >&2 2>/dev/null || true
  await remove_cgroups
  rm -rf --one-file-system "$BOX"
}

run() { # runtime command…
  box=
  BOX=$(mktemp -d /tmp/millrace-box.XXXXXX) # short, because it holds sockets
  trap clean_up EXIT
  trap 'exit 130' INT TERM HUP
  # No variable of the caller gets in, because it could name another engine or cluster.
  variables=(BOX="$BOX" HOME="$BOX" TMPDIR="$BOX/tmp" TERM="${TERM:-dumb}" ZONES="${ZONES:-a b c a b}"
    KUBECONFIG="$BOX/config" DOCKER_HOST="unix://$BOX/docker.sock" container=millrace
    PATH="$BOX/bin:$programs/conda/bin:$programs/debian/usr/bin:$programs/debian/usr/sbin:/usr/sbin:/usr/bin")
  mkdir "$BOX/tmp"
  (cd "$BOX" && write_commands)
  env -i -C "$BOX" "${variables[@]}" "$self" new-box "$1" >"$BOX/box.log" 2>&1 &
  box=$!
  until [ -e "$BOX/ready" ]; do
    kill -0 $box
    sleep 1
  done
  wrapper "$BOX/enter" env -i "${variables[@]}" "$self" enter "$(pgrep -P $box)"
  if [ $# = 1 ]; then
    echo "$1 is ready. Run commands with $BOX/enter COMMAND, and stop it with Ctrl-C or kill $$."
  else
    "$BOX/enter" "${@:2}" <&0 & # in the background, so that a signal interrupts the wait
  fi
  wait $!
}

case ${1:-} in
kubernetes | docker | install)
  check_machine
  install_programs
  [ "$1" = install ] || run "$@"
  ;;
# The script calls the other cases itself.
new-box) become_box "${BOX##*/}" "$2" ;;
as-box)
  [ $$ = 1 ] # anywhere else, this would change the real machine
  seal_box
  "box_$2" "${@:3}"
  touch ready
  wait
  ;;
enter) exec nsenter --target "$2" -p -n -m -u -i env -C "$PWD" "${@:3}" ;;
load-image)
  for n in $(machines); do ctr --address "$BOX/m$n/containerd.sock" -n k8s.io images import "$2"; done
  ;;
power)
  cd "$BOX/$3"
  case $2 in
  off) touch off && kill -KILL "$(cat pid)" ;;
  on) rm off ;;
  *) exit 2 ;;
  esac
  ;;
*)
  sed -n '2,/^set/s/^# \?//p' "$self" >&2
  exit 2
  ;;
esac
