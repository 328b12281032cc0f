#!/usr/bin/env bash
# Installs the deb and the rpm of dist/ in clean Debian systems, under a systemd of their own, and does what the
# tutorial says. Needs root.
set -euo pipefail
shopt -s extglob
cd "$(dirname "$0")/../.."
say() { printf '\033[1m%s\033[0m\n' "== $*"; }
cannot_run() { printf 'cannot run this test: %s\n' "$*" >&2; exit 1; }
[ "$(id -u)" = 0 ] || cannot_run "only root can set up a system"
hash debootstrap systemd-nspawn rpm || { echo "run make install-test-tools EXTRA=release" >&2; exit 1; }
cache=${MILLRACE_CACHE:-$PWD/.cache}
clean=$cache/debian.tar
work=$(mktemp -d)
root=$work/root
arch=$(dpkg --print-architecture)
deb=$(echo dist/millrace_*_"$arch".deb)
cleanup() {
  status=$?
  [ "$status" = 0 ] || [ -z "${init:-}" ] || inside journalctl --no-pager -n 40 -u millrace || true
  stop
  rm -rf "$work"
}
stop() {
  if [ -n "${container:-}" ]; then
    kill "$container" 2>/dev/null || true
    wait "$container" 2>/dev/null || true
  fi
  container='' init=''
}
trap cleanup EXIT

if [ ! -s "$clean" ]; then
  say "making a clean Debian, once"
  debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,ca-certificates,curl,mariadb-server bookworm "$work/new" >"$work/log" ||
    { tail -n 5 "$work/log" >&2; exit 1; }
  rm -rf "$work"/new/var/cache/apt/archives/*.deb
  tar -C "$work/new" -cf "$clean.part" . && mv "$clean.part" "$clean"
  rm -rf "$work/new"
fi
mkdir "$root" && tar -C "$root" -xf "$clean"
mkdir -p "$root/packages" && cp dist/*.deb "$root/packages/"

# The system has no network. It gets the modules of the tutorial's function from this machine's cache.
program=$PWD/bin/release/linux-$(go env GOHOSTARCH)/millrace
(cd "$work" && "$program" function new --lang go function >/dev/null && cd function && go mod tidy)

# A network of its own: the node takes its default ports.
say "starting it"
systemd-nspawn --quiet --register=no --keep-unit --private-network --console=pipe --boot -D "$root" \
  --bind-ro="$(go env GOROOT):/usr/local/go" --bind-ro="$(go env GOMODCACHE):/modules" --bind="$(go env GOCACHE):/build" </dev/null >"$work/boot.log" 2>&1 &
container=$!
inside() { nsenter -t "$init" -m -u -i -n -p --root -- /usr/bin/env -i -C /root PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/go/bin HOME=/root "$@"; }
eventually() { # COMMAND… until it succeeds, for a minute
  for _ in $(seq 120); do ! "$@" >"$work/last" 2>&1 || return 0; sleep 0.5; done
  echo "not within a minute: $*" >&2 && cat "$work/last" >&2 && return 1
}
for _ in $(seq 60); do
  init=$(pgrep -x -P "$container" systemd) && break # an earlier child only sets the container up
  sleep 0.5
done
[ -n "$init" ] || { tail -n 5 "$work/boot.log" >&2; cannot_run "systemd-nspawn does not work here"; }
eventually inside systemctl is-active dbus

# block SECTION LANGUAGE [PAGE] prints the code of a section of a page, by default of the tutorial.
block() {
  awk -v section="## $1" -v begins="\`\`\`$2" \
    '/^## /{on = $0 == section} /^```/{code = on && $0 == begins; next} code' "${3:-docs/guides/getting-started.md}"
}
guide() { block 'Packages and systemd' sh docs/guides/deploy.md | sed "s/_amd64/_$arch/"; }

say "installing $deb"
inside sh -ec "cd /packages; $(guide | grep '^apt ')"
inside millrace version
inside grep -q IBM/sarama /usr/share/licenses/millrace/millrace.txt
if inside systemctl is-active --quiet millrace; then
  echo "it runs before anybody has set it up" >&2
  exit 1
fi
inside systemd-analyze verify /usr/lib/systemd/system/millrace.service
inside sh -c 'echo SHOP_PASSWORD=secret >/etc/millrace/node.env'
inside sh -ec "$(guide | grep '^systemctl enable')"
eventually inside millrace health
[ "$(inside stat -c %U:%a /var/lib/millrace)" = millrace:700 ]

say "the tutorial's table and function"
inside sh -c 'printf "[mysqld]\nlog_bin\nbinlog_format=ROW\nserver_id=1\n" >/etc/mysql/mariadb.conf.d/99-log.cnf && systemctl restart mariadb'
block '1. Prepare the database' sql | inside mariadb
# shellcheck disable=SC2016 # the node resolves the reference
inside millrace connector create shop connector.class=mysql database.hostname=127.0.0.1 database.user=cdc \
  'database.password=${env:SHOP_PASSWORD}' topic.prefix=shop table.include.list=shop.orders
eventually inside sh -c 'millrace topic tail shop.shop.orders --from-beginning --follow=false | grep ann@example.com'
block '3. Deploy a function' sh |
  inside env GOFLAGS='-mod=mod -trimpath' GOPROXY=file:///modules/cache/download GOSUMDB=off GOMODCACHE=/root/modules GOCACHE=/build CGO_ENABLED=0 sh -e
inside millrace connector create mask-emails connector.class=transform topics=shop.shop.orders \
  transform.output.topic=orders.masked function.name=mask-emails
eventually inside sh -c 'millrace topic tail orders.masked --from-beginning --follow=false | grep "\*\*\*"'

say "allowing another directory"
guide | sed -n '/^install /,$p' | inside sh -e
eventually inside millrace connector create outside connector.class=file topics=orders.masked file.path=/srv/archive \
  rotate.interval.ms=1000
eventually inside grep -r '\*\*\*' /srv/archive

say "the service's user can read the program for Java plugins"
host_jar=/usr/lib/millrace/connect-host/millrace-connect-host.jar
inside sh -c 'dpkg -i --force-depends /packages/millrace-connect-host_*.deb' # the system has no Java
inside runuser -u millrace -- test -r "$host_jar"
inside grep -q kafka-clients /usr/share/licenses/millrace-connect-host/licenses.txt
inside dpkg --purge millrace-connect-host

say "upgrading to the same version"
before=$(inside systemctl show -P MainPID millrace)
inside dpkg -i "/packages/$(basename "$deb")"
[ "$(inside systemctl show -P MainPID millrace)" != "$before" ] || { echo "the old program goes on" >&2; exit 1; }
eventually inside sh -c 'millrace connector status shop | grep RUNNING'

say "removing it"
inside dpkg --purge millrace
if inside systemctl is-active --quiet millrace || inside test -e /usr/bin/millrace; then
  echo "something of it is left" >&2
  exit 1
fi
inside test -s /var/lib/millrace/raft/raft.db

say "installing it again: the connectors are still there"
inside dpkg -i "/packages/$(basename "$deb")"
inside systemctl start millrace
eventually inside sh -c 'millrace connector list | grep mask-emails'
stop

say "the rpm"
rm -rf "$root" && mkdir "$root" && tar -C "$root" -xf "$clean"
mkdir -p "$root/var/lib/rpm"
rpm --root "$root" --dbpath /var/lib/rpm --nodeps --ignorearch -i dist/millrace-[0-9]*."$(uname -m)".rpm
chroot "$root" getent passwd millrace
chroot "$root" /usr/bin/millrace version
grep -q IBM/sarama "$root/usr/share/licenses/millrace/millrace.txt"
rpm --root "$root" --dbpath /var/lib/rpm --nodeps -i dist/millrace-connect-host-*.rpm
chroot --userspec=millrace "$root" test -r "$host_jar"
rpm --root "$root" --dbpath /var/lib/rpm -e millrace-connect-host
mkdir -p "$root/var/lib/millrace" && touch "$root/var/lib/millrace/data"
rpm --root "$root" --dbpath /var/lib/rpm -e millrace
[ ! -e "$root/usr/lib/millrace/millrace" ] && [ -e "$root/var/lib/millrace/data" ]

say "the archives have the licence texts of their three programs"
for archive in dist/millrace_*_@(linux|darwin)_*.tar.gz; do
  [ "$(tar -tzf "$archive" | grep -c '/licenses/.*\.txt$')" = 3 ]
done
say "packages: good"
