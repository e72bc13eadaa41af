# Unpacks the tools from Debian's packages into the current folder. It keeps its own
# package lists, so it needs no root and changes nothing on the machine.
set -eu

apt() { apt-get -qq -o Dir::State::Lists="$PWD/lists" -o Dir::Cache="$PWD/lists" "$@"; }

rm -rf usr lib ./*.deb
mkdir -p lists/partial
apt update
apt download rabbitmq-server netdata-plugins-python
dpkg-deb --fsys-tarfile rabbitmq-server_*.deb | tar -x ./usr/bin/rabbitmqadmin
dpkg-deb --fsys-tarfile netdata-plugins-python_*.deb | tar -x ./usr/lib/netdata
rm -rf lists ./*.deb

# Netdata's collector imports these.
python3 -m pip install --quiet --target lib PyYAML==6.0.2 urllib3==1.26.20
