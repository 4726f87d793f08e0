# shellcheck shell=bash
# Sourced by the scripts that run an example service. It gives them a new database in DATABASE_URL and a
# free PORT. On exit, it stops the processes in `pids` and drops the database.
admin=${DATABASE_URL:?is not set: it must be a superuser of a PostgreSQL for tests}
name=typescript_example_$$
pids=()

clean_up() {
    if [ ${#pids[@]} -gt 0 ]; then kill "${pids[@]}" 2>/dev/null || true; fi
    wait
    psql -q "$admin" -c "DROP DATABASE IF EXISTS $name WITH (FORCE)"
}
trap clean_up EXIT

eventually() {
    for _ in $(seq 300); do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 0.2
    done
    echo "not within a minute: $*" >&2
    tail ./*.log >&2
    return 1
}

psql -q "$admin" -c "CREATE DATABASE $name ENCODING 'UTF8' TEMPLATE template0"
DATABASE_URL=$(node -p 'Object.assign(new URL(process.argv[1]), { pathname: process.argv[2] }).href' "$admin" "$name")
PORT=$(node -e 'const s = net.createServer().listen(0, "127.0.0.1", () => { console.log("" + s.address().port); s.close() })')
export DATABASE_URL PORT
