// Package ci tests the scripts that decide whether a change passes: .ci/run, scripts/rerun.sh and scripts/race.sh.
//
// Each test copies them and the Makefile into a small module, whose cases fail as the test tells them to.
package ci
