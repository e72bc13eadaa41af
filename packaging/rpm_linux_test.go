package main

import (
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/sassoftware/go-rpmutils"
)

func readRPM(t *testing.T) *rpmutils.Rpm {
	t.Helper()
	file, err := os.Open(forHost(t, ".rpm"))
	check(t, err)
	t.Cleanup(func() { file.Close() })
	rpm, err := rpmutils.ReadRpm(file)
	check(t, err)
	return rpm
}

func TestRPM_files(t *testing.T) {
	type entry struct{ mode, flags int }
	plain, folder := entry{mode: 0o100644}, entry{mode: 0o40755}
	wanted := map[string]entry{
		"/usr/bin/millrace":                      {mode: 0o100755},
		unitPath:                                 plain,
		"/etc/millrace":                          folder,
		settingsPath:                             {plain.mode, rpmutils.RPMFILE_CONFIG | rpmutils.RPMFILE_NOREPLACE},
		needrestartPath:                          {plain.mode, rpmutils.RPMFILE_CONFIG | rpmutils.RPMFILE_NOREPLACE},
		"/usr/share/doc/millrace":                folder,
		"/usr/share/doc/millrace/" + noticesName: plain,
		"/usr/share/man/man1/millrace-server.1.gz":        plain,
		"/usr/share/bash-completion/completions/millrace": plain,
		"/usr/share/zsh/site-functions/_millrace":         plain,
	}
	files, err := readRPM(t).Header.GetFiles()
	check(t, err)
	for _, file := range files {
		// The package must own neither the system's folders nor the data directory.
		want, listed := wanted[file.Name()]
		if !listed && strings.HasPrefix(file.Name(), "/usr/share/") {
			want = plain
		}
		if got := (entry{file.Mode(), file.Flags()}); got != want {
			t.Errorf("%s has the mode and flags %o, want %o", file.Name(), got, want)
		}
		if owner := file.UserName() + ":" + file.GroupName(); owner != "root:root" {
			t.Errorf("%s belongs to %s", file.Name(), owner)
		}
		delete(wanted, file.Name())
	}
	for name := range wanted {
		t.Errorf("%s is missing", name)
	}
}

func TestRPM_payload(t *testing.T) {
	payload, err := readRPM(t).PayloadReaderExtended()
	check(t, err)
	contents := map[string]string{}
	for {
		file, err := payload.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		check(t, err)
		data, err := io.ReadAll(payload)
		check(t, err)
		contents[file.Name()] = string(data)
	}
	contains(t, contents[unitPath], "\nUser=millrace\n", "\nExecStart=/usr/bin/millrace ", settingsPath)
	archive := forHost(t, ".tar.gz")
	binary := strings.TrimSuffix(path.Base(archive), ".tar.gz") + "/millrace"
	if contents["/usr/bin/millrace"] != call(t, "tar", "-xzOf", archive, binary) {
		t.Error("the binary differs from the one in the archive")
	}
}

// The deb's tests run these scripts.
func TestRPM_scripts(t *testing.T) {
	header := readRPM(t).Header
	for tag, source := range map[int]string{
		rpmutils.POSTIN: "linux/postinstall.sh", rpmutils.PREUN: "linux/preremove.sh", rpmutils.POSTUN: "linux/postremove.sh",
	} {
		if script, err := header.GetString(tag); err != nil || script != read(t, source) {
			t.Errorf("the package lacks %s: %q, %v", source, script, err)
		}
	}
	if required, err := header.GetStrings(rpmutils.REQUIRENAME); err != nil || !slices.Contains(required, "/usr/sbin/useradd") {
		t.Errorf("the script that creates the user needs useradd, but the package requires %q: %v", required, err)
	}
}
