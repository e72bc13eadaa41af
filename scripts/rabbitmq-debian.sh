#!/usr/bin/env bash
# Unpacks Debian's RabbitMQ into the folder given, in the layout that RABBITMQ=folder expects. It
# installs only Erlang, so no service starts. It needs root if Erlang is missing.
set -euo pipefail

prefix=$1
[ ! -e "$prefix/lib/rabbitmq/sbin/rabbitmq-server" ] || exit 0
mapfile -t erlang < <(apt-cache depends rabbitmq-server | awk '$1 == "Depends:" && $2 ~ /^erlang-/ && $2 != "erlang-base-hipe" {print $2}')
apt-get install -y --no-install-recommends "${erlang[@]}"
mkdir -p "$prefix/bin" "$prefix/lib"
cd "$prefix"
apt-get download rabbitmq-server
dpkg -x rabbitmq-server_*.deb package
ln -sf /usr/bin/epmd bin/epmd
ln -sfn "$PWD"/package/usr/lib/rabbitmq/lib/rabbitmq_server-* lib/rabbitmq
