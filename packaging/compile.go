package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	repository      = ".."
	mainPackage     = "./cmd/millrace"
	versionVariable = "github.com/millrace/millrace/cmd/millrace/cli.Version"
)

// output runs a program in the repository and returns what it prints.
func output(env []string, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir = repository
	cmd.Env = env
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}

// goFor runs the go command for a platform. It overrides the builder's own settings, which
// would change the binary.
func goFor(p platform, args ...string) ([]byte, error) {
	return output(append(os.Environ(),
		"GOOS="+p.os, "GOARCH="+p.arch, "GOAMD64=v1", "GOARM64=v8.0", "CGO_ENABLED=0",
		"GOFLAGS=-trimpath -buildvcs=false", "GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off",
	), "go", args...)
}

var versionLine = regexp.MustCompile(`(?m)^var Version = "(.+)"`)

// sourceVersion returns the version that a plain `go build` gives.
func sourceVersion() (string, error) {
	path := filepath.Join(repository, "cmd", "millrace", "cli", "version.go")
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	match := versionLine.FindSubmatch(text)
	if match == nil {
		return "", fmt.Errorf("%s does not declare Version", path)
	}
	return string(match[1]), nil
}

func (r *release) binary(p platform) string { return filepath.Join(r.work, p.os+"-"+p.arch) }

func (r *release) compile(p platform) error {
	_, err := goFor(p, "build", "-ldflags", "-s -w -X "+versionVariable+"="+r.version, "-o", r.binary(p), mainPackage)
	return err
}

// millrace runs the host's binary. The environment is fixed, because manual pages show the
// date and defaults that come from variables.
func (r *release) millrace(args ...string) ([]byte, error) {
	env := []string{"TZ=UTC", "MILLRACE_PROFILE=none", fmt.Sprint("SOURCE_DATE_EPOCH=", r.time.Unix())}
	return output(env, r.binary(host), args...)
}

// generated maps files of the work folder to the arguments of `millrace generate`.
var generated = map[string][]string{
	"millrace.service": {"systemd"},
	"millrace.toml":    {"config"},
	"share/bash-completion/completions/millrace":    {"completion", "bash"},
	"share/zsh/site-functions/_millrace":            {"completion", "zsh"},
	"share/fish/vendor_completions.d/millrace.fish": {"completion", "fish"},
}

// generate compiles the host's binary and lets it write the files that packages install.
func (r *release) generate() error {
	if err := r.compile(host); err != nil {
		return err
	}
	files := tree{}
	for name, args := range generated {
		text, err := r.millrace(append([]string{"generate"}, args...)...)
		if err != nil {
			return err
		}
		files[name] = plain(text)
	}
	manual := filepath.Join(r.work, "man")
	if _, err := r.millrace("generate", "man", manual); err != nil {
		return err
	}
	pages, err := readTree(manual)
	if err != nil {
		return err
	}
	for name, page := range pages {
		files["share/man/man1/"+name+".gz"] = plain(gzipped(page.data))
	}
	if err := files.save(r.work); err != nil {
		return err
	}
	r.share, err = readTree(filepath.Join(r.work, "share"))
	return err
}
