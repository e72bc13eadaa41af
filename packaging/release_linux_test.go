package main

import (
	"debug/buildinfo"
	"debug/elf"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestRelease_checksums(t *testing.T) {
	verify := exec.Command("sha256sum", "--check", "--strict", sumsName)
	verify.Dir = os.Getenv("DIST")
	files, err := os.ReadDir(verify.Dir)
	check(t, err)
	if verified := strings.Count(succeed(t, verify), "\n"); verified != len(files)-1 {
		t.Errorf("%d checksums for %v", verified, files)
	}
}

func TestRelease_archive(t *testing.T) {
	dir := t.TempDir()
	call(t, "tar", "-xzf", forHost(t, ".tar.gz"), "-C", dir, "--strip-components", "1")
	binary, err := elf.Open(dir + "/millrace")
	check(t, err)
	defer binary.Close()
	if binary.Section(".interp") != nil {
		t.Error("the binary is not static")
	}
	build, err := buildinfo.ReadFile(dir + "/millrace")
	check(t, err)
	notices := read(t, dir+"/"+noticesName)
	contains(t, notices, "Go/LICENSE")
	for _, module := range build.Deps {
		contains(t, notices, module.Path+"@"+module.Version+"/")
	}
}

func TestRelease_badInput(t *testing.T) {
	for _, c := range []struct{ version, platforms, epoch, complaint string }{
		{"1.2", "host", "1", "must look like"},
		{"1.2.3/../x", "host", "1", "must look like"},
		{"1.2.3", "windows/amd64", "1", "is not one of"},
		{"1.2.3", "host", "yesterday", "seconds since 1970"},
	} {
		t.Setenv("SOURCE_DATE_EPOCH", c.epoch)
		if err := run(t.TempDir(), c.version, c.platforms); err == nil || !strings.Contains(err.Error(), c.complaint) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
