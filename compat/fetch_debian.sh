#!/bin/sh
# fetch_debian.sh SUITE PROGRAM PACKAGE...: unpacks packages of a release of Debian in the current folder, beside the machine's
# own apt and packages, and tries a program of theirs. Signatures and checksums are checked by apt.
set -eu
suite=$1 program=$2
shift 2

mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$') ||
  { echo 'apt knows no mirror of Debian'; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >sources.list
mkdir -p lists cache
apt() {
  apt-get -q -o APT::Sandbox::User=root -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=/dev/null \
    -o Dir::State::Lists="$PWD/lists" -o Dir::Cache="$PWD/cache" -o Acquire::Languages=none \
    -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false "$@"
}
apt --error-on=any update
apt download "$@"
for package in *.deb; do
  dpkg-deb -x "$package" .
done
rm -r lists cache
"$program" --version # fails where a library is missing
