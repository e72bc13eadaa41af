// Command packaging builds a release: archives, deb and rpm packages, container images, the
// compose file and the Helm chart. Run it in this folder, or with `make release`.
//
// The output depends only on the sources, the version of Go and the release's time. That time
// is SOURCE_DATE_EPOCH, or else the time of the last commit.
//
// Read first: release.go.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A platform is a target of the Go compiler.
type platform struct{ os, arch string }

func (p platform) String() string { return p.os + "/" + p.arch }

var (
	platforms = []platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}}
	host      = platform{runtime.GOOS, runtime.GOARCH}
)

func main() {
	out := flag.String("out", "../dist", "folder for the release; an earlier release in it is replaced")
	version := flag.String("version", "", "version, such as 0.2.0 (default: the one in the sources)")
	targets := flag.String("platforms", "all", "all, host, or a list such as linux/amd64,darwin/arm64")
	flag.Parse()
	if err := run(*out, *version, *targets); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func run(out, version, list string) (err error) {
	targets, err := parsePlatforms(list)
	if err != nil {
		return err
	}
	if version == "" {
		if version, err = sourceVersion(); err != nil {
			return err
		}
	}
	r := release{out: out, version: strings.TrimPrefix(version, "v")}
	if r.time, err = releaseTime(); err != nil {
		return err
	}
	if r.work, err = os.MkdirTemp("", "millrace-release-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.work)) }()
	return r.build(targets)
}

func parsePlatforms(list string) (chosen []platform, err error) {
	switch list {
	case "all":
		return platforms, nil
	case "host":
		list = host.String()
	}
	for name := range strings.SplitSeq(list, ",") {
		system, arch, _ := strings.Cut(strings.TrimSpace(name), "/")
		p := platform{system, arch}
		if !slices.Contains(platforms, p) {
			return nil, fmt.Errorf("platform %q is not one of %v", name, platforms)
		}
		chosen = append(chosen, p)
	}
	return chosen, nil
}

func releaseTime() (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		out, err := output(nil, "git", "log", "-1", "--no-show-signature", "--format=%ct")
		if err != nil {
			return time.Time{}, fmt.Errorf("set SOURCE_DATE_EPOCH to build without git: %w", err)
		}
		text = strings.TrimSpace(string(out))
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH is %q, but must be seconds since 1970", text)
	}
	return time.Unix(seconds, 0).UTC(), nil
}
