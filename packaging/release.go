package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

const (
	sumsName    = "SHA256SUMS"
	noticesName = "THIRD-PARTY-NOTICES"
	// versionMark stands for the release's version in the compose file and the chart.
	versionMark = "0.0.0-source"
)

var (
	// validVersion matches the versions that deb, rpm, Helm and image tags all accept.
	validVersion = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$`)
	// versionedName matches the files of a release that have its version in their name.
	versionedName = regexp.MustCompile(`^millrace[-_]\d.*\.(tar\.gz|tgz|deb|rpm|image\.tar)$`)
)

// A release is one run of this program.
type release struct {
	version string
	time    time.Time // of every file inside an archive
	work    string    // a temporary folder
	out     string

	licences tree // part of everything that holds a binary
	share    tree // manual pages and completions, relative to /usr/share
	sums     map[string][]byte
}

// build writes the checksums last, so a folder that has them is complete.
func (r *release) build(targets []platform) (err error) {
	if !validVersion.MatchString(r.version) {
		return fmt.Errorf("version %q must look like 0.2.0 or 0.2.0-rc.1", r.version)
	}
	if err := r.generate(); err != nil {
		return err
	}
	if r.licences, err = licences(); err != nil {
		return err
	}
	if err := errors.Join(r.licences.save(filepath.Join(r.work, "licences")), r.clearOut()); err != nil {
		return err
	}
	for _, p := range targets {
		if err := r.buildFor(p); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	if err := r.addPortableFiles(); err != nil {
		return err
	}
	var sums []byte
	for _, name := range slices.Sorted(maps.Keys(r.sums)) {
		sums = fmt.Appendf(sums, "%x  %s\n", r.sums[name], name)
	}
	return r.addBytes(sumsName, sums)
}

// clearOut removes an earlier release from the output folder, and leaves other files alone.
func (r *release) clearOut() error {
	r.sums = map[string][]byte{}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(r.out)
	for _, e := range entries {
		if e.Name() == sumsName || versionedName.MatchString(e.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(r.out, e.Name())))
		}
	}
	return err
}

func (r *release) buildFor(p platform) error {
	if p != host { // generate has compiled that one
		if err := r.compile(p); err != nil {
			return err
		}
	}
	binary, err := os.ReadFile(r.binary(p))
	if err != nil {
		return err
	}
	name := fmt.Sprintf("millrace_%s_%s_%s", r.version, p.os, p.arch)
	archive := tree{name + "/millrace": {data: binary, mode: 0o755}}
	archive.graft(name, r.licences)
	archive.graft(name+"/share", r.share)
	if err := r.addArchive(name+".tar.gz", archive); err != nil || p.os != "linux" {
		return err
	}
	layer, err := r.imageLayer(binary)
	if err != nil {
		return err
	}
	return errors.Join(
		r.add(name+".deb", func(w io.Writer) error { return r.writePackage(w, "deb", p) }),
		r.add(name+".rpm", func(w io.Writer) error { return r.writePackage(w, "rpm", p) }),
		r.add(name+".image.tar", func(w io.Writer) error { return r.writeImage(w, p, layer, "server", r.version) }),
		r.add(name+".development.image.tar", func(w io.Writer) error { return r.writeImage(w, p, layer, "development", r.version+"-development") }),
	)
}

// addPortableFiles adds the files that are the same for all platforms.
func (r *release) addPortableFiles() error {
	for _, name := range r.licences.names() {
		if err := r.addBytes(name, r.licences[name].data); err != nil {
			return err
		}
	}
	for _, name := range []string{"compose.yaml", "compose.amqp.yaml", "compose.kafka.yaml"} {
		compose, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if err := r.addBytes(name, r.stamp(compose)); err != nil {
			return err
		}
	}
	chart, err := readTree("helm")
	if err != nil {
		return err
	}
	chart["millrace/Chart.yaml"] = plain(r.stamp(chart["millrace/Chart.yaml"].data))
	chart["millrace/LICENSE"] = r.licences["LICENSE"]
	return r.addArchive("millrace-"+r.version+".tgz", chart)
}

func (r *release) stamp(text []byte) []byte {
	return bytes.ReplaceAll(text, []byte(versionMark), []byte(r.version))
}

// add writes one file of the release and notes its checksum.
func (r *release) add(name string, write func(io.Writer) error) error {
	f, err := os.Create(filepath.Join(r.out, name))
	if err != nil {
		return err
	}
	sum := sha256.New()
	if err := errors.Join(write(io.MultiWriter(f, sum)), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	r.sums[name] = sum.Sum(nil)
	fmt.Println(name)
	return nil
}

func (r *release) addBytes(name string, data []byte) error {
	return r.add(name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

func (r *release) addArchive(name string, files tree) error {
	archive, err := files.tarGz(r.time)
	if err != nil {
		return err
	}
	return r.addBytes(name, archive)
}
