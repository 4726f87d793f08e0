# shellcheck shell=bash
# Shared by the release checks: a private Docker daemon, and images built from the host's files.

folder=$(mktemp -d)
daemon=
bridge=

die() {
    printf '%s: %s\n' "$0" "$*" >&2
    exit 1
}

# One of our own, which nobody else finds. It changes no firewall, and its bridge goes with it.
start_docker() {
    local tries=0
    [ "$EUID" -eq 0 ] || die "no Docker daemon is reachable; start one, or run this as root."
    export DOCKER_HOST=unix://$folder/docker.sock
    bridge=outbox$$
    ip link add "$bridge" type bridge
    # of the network for benchmarks, which leads nowhere else
    ip address add "198.18.$(($$ % 256)).1/24" dev "$bridge"
    ip link set "$bridge" up
    dockerd --host "$DOCKER_HOST" --pidfile "$folder/pid" --data-root "$folder/data" --exec-root "$folder/exec" \
        --bridge "$bridge" --iptables=false --ip6tables=false --ip-forward=false >"$folder/log" 2>&1 &
    daemon=$!
    until docker info >/dev/null 2>&1; do
        tries=$((tries + 1))
        if [ "$tries" -gt 150 ] || ! kill -0 "$daemon" 2>/dev/null; then
            tail -n 10 "$folder/log" >&2
            die "dockerd did not start; fix the error above, or start Docker."
        fi
        sleep 0.2
    done
}

# Ends what start_docker started, and removes $folder.
stop_docker() {
    if [ -n "$daemon" ]; then
        docker ps --all --quiet | xargs --no-run-if-empty docker rm --force --volumes >/dev/null 2>&1 || true
        kill "$daemon" 2>/dev/null || true
        wait "$daemon" || true
        umount "$folder"/exec/netns/* 2>/dev/null || true
    fi
    if [ -n "$bridge" ]; then ip link delete "$bridge" 2>/dev/null || true; fi
    rm -rf "$folder"
}

# Libraries that one program needs; of several programs, themselves as well.
# The loader needs its cache for a library outside the usual folders.
libraries() {
    ldd "$@" | grep -o '/[^ :]*'
    echo /etc/ld.so.cache
}

# import IMAGE CHANGE...: of the files that standard input names, and of what is in the folder of the image's name.
import() {
    local image=$1 changes=() change
    shift
    for change in "$@"; do changes+=(--change "$change"); done
    # Docker refuses a path that comes twice.
    xargs -d '\n' realpath --no-symlinks | sort -u | cut -c2- |
        tar -c --dereference --hard-dereference -C "$folder/$image" . -C / --no-recursion --files-from=- |
        docker import "${changes[@]}" - "$image" >/dev/null
}

# base_image IMAGE BINARY: only its shared libraries and the CA certificates, from the host.
base_image() {
    mkdir "$folder/$1"
    {
        libraries "$2"
        echo /etc/ssl/certs/ca-certificates.crt
    } | import "$1"
}
