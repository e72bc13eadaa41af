package main

import (
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // registers the format
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm" // registers the format
)

// writePackage writes a package in the format deb or rpm.
func (r *release) writePackage(w io.Writer, format string, p platform) error {
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	useradd := map[string]string{"deb": "passwd", "rpm": "/usr/sbin/useradd"}
	return packager.Package(nfpm.WithDefaults(&nfpm.Info{
		Name: "millrace", Version: r.version, Arch: p.arch, MTime: r.time, DisableGlobbing: true,
		Section: "net", Priority: "optional", Maintainer: "The Millrace Authors", License: "Apache-2.0",
		Description: "Replicated stream broker\nMillrace stores streams of messages and speaks RabbitMQ's stream protocol.",
		Overridables: nfpm.Overridables{
			Depends:  []string{useradd[format]},
			Contents: r.packageContents(format, p),
			Scripts:  nfpm.Scripts{PostInstall: "linux/postinstall.sh", PreRemove: "linux/preremove.sh", PostRemove: "linux/postremove.sh"},
			RPM:      nfpm.RPM{BuildHost: "localhost"}, // the default is the builder's name
		},
	}), w)
}

func (r *release) packageContents(format string, p platform) (contents files.Contents) {
	add := func(kind, from, to string, mode fs.FileMode) {
		contents = append(contents, &files.Content{Type: kind, Source: from, Destination: to, FileInfo: &files.ContentFileInfo{Mode: mode, MTime: r.time}})
	}
	add(files.TypeFile, r.binary(p), "/usr/bin/millrace", 0o755)
	add(files.TypeFile, filepath.Join(r.work, "millrace.service"), "/usr/lib/systemd/system/millrace.service", 0o644)
	add(files.TypeDir, "", "/etc/millrace", 0o755)
	if settings := filepath.Join(r.work, "millrace.toml"); format == "deb" {
		// postinstall.sh copies it. For a conffile, dpkg would stop each upgrade to ask which version to keep.
		add(files.TypeFile, settings, "/usr/share/millrace/millrace.toml", 0o644)
	} else {
		add(files.TypeConfigNoReplace, settings, "/etc/millrace/millrace.toml", 0o644)
	}
	add(files.TypeConfigNoReplace, "linux/needrestart.conf", "/etc/needrestart/conf.d/millrace.conf", 0o644)
	add(files.TypeDir, "", "/usr/share/doc/millrace", 0o755)
	add(files.TypeFile, filepath.Join(r.work, "licences", "NOTICE"), "/usr/share/doc/millrace/copyright", 0o644)
	for _, name := range r.licences.names() {
		add(files.TypeFile, filepath.Join(r.work, "licences", name), "/usr/share/doc/millrace/"+name, 0o644)
	}
	for _, name := range r.share.names() {
		to := "/usr/share/" + name
		if format == "deb" { // Debian's zsh looks elsewhere
			to = strings.Replace(to, "/site-functions/", "/vendor-completions/", 1)
		}
		add(files.TypeFile, filepath.Join(r.work, "share", name), to, 0o644)
	}
	return contents
}
