package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// imageUser owns the data directory. It is the Containerfile's USER.
const imageUser = 10001

// writeImage writes a stage of the Containerfile in the format of `docker save`. The tag's host is
// localhost, so an engine that lacks the image never pulls a stranger's.
func (r *release) writeImage(w io.Writer, p platform, layer v1.Layer, stage, tagName string) error {
	config, err := imageConfig(stage)
	if err != nil {
		return err
	}
	config.Labels["org.opencontainers.image.version"] = r.version
	created := v1.Time{Time: r.time}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: p.os, Architecture: p.arch, Created: created, Config: config, RootFS: v1.RootFS{Type: "layers"}})
	if err != nil {
		return err
	}
	if image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make release"}}); err != nil {
		return err
	}
	tag, err := name.NewTag("localhost/millrace:" + tagName)
	if err != nil {
		return err
	}
	return tarball.Write(tag, image, w)
}

// imageLayer holds the same files that the Containerfile copies.
func (r *release) imageLayer(binary []byte) (v1.Layer, error) {
	root, err := readTree("image")
	if err != nil {
		return nil, err
	}
	root["usr/bin/millrace"] = file{data: binary, mode: 0o755}
	root["var/lib/millrace"] = file{mode: fs.ModeDir | 0o700, owner: imageUser}
	root.graft("usr/share/doc/millrace", r.licences)
	archive, err := root.tarGz(r.time)
	if err != nil {
		return nil, err
	}
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil })
}

// imageConfig reads the Containerfile from scratch to the end of a stage, so that both ways
// to build the image agree. It understands one instruction per line, and one pair per ENV or LABEL.
func imageConfig(stage string) (v1.Config, error) {
	config := v1.Config{Labels: map[string]string{}, ExposedPorts: map[string]struct{}{}, Volumes: map[string]struct{}{}}
	text, err := os.ReadFile("Containerfile")
	if err != nil {
		return config, err
	}
	stages := regexp.MustCompile(`(?s)\nFROM scratch.*? AS ` + stage + `\s.*?\nFROM `).FindString(string(text))
	if stages == "" {
		return config, fmt.Errorf("the Containerfile has no stage %s that begins with scratch", stage)
	}
	for line := range strings.Lines(stages) {
		if err := applyInstruction(&config, strings.TrimSpace(line)); err != nil {
			return config, fmt.Errorf("line %q of the Containerfile: %w", line, err)
		}
	}
	return config, nil
}

func applyInstruction(config *v1.Config, line string) (err error) {
	switch instruction, rest, _ := strings.Cut(line, " "); instruction {
	case "", "#", "COPY", "FROM":
	case "LABEL":
		key, value, _ := strings.Cut(rest, "=")
		config.Labels[key] = value
	case "ENV":
		key, _, _ := strings.Cut(rest, "=")
		config.Env = slices.DeleteFunc(config.Env, func(old string) bool { return strings.HasPrefix(old, key+"=") })
		config.Env = append(config.Env, rest)
	case "USER":
		config.User = rest
	case "VOLUME":
		config.Volumes[rest] = struct{}{}
	case "EXPOSE":
		for port := range strings.FieldsSeq(rest) {
			config.ExposedPorts[port] = struct{}{}
		}
	case "STOPSIGNAL":
		config.StopSignal = rest
	case "HEALTHCHECK":
		config.Healthcheck, err = parseHealthcheck(rest)
	case "ENTRYPOINT":
		err = json.Unmarshal([]byte(rest), &config.Entrypoint)
	case "CMD":
		err = json.Unmarshal([]byte(rest), &config.Cmd)
	default:
		err = errors.New("the instruction is not supported")
	}
	return err
}

func parseHealthcheck(text string) (*v1.HealthConfig, error) {
	var health v1.HealthConfig
	flags := flag.NewFlagSet("HEALTHCHECK", flag.ContinueOnError)
	flags.DurationVar(&health.Interval, "interval", 0, "")
	flags.DurationVar(&health.StartPeriod, "start-period", 0, "")
	options, command, _ := strings.Cut(text, "CMD ")
	var words []string
	err := errors.Join(flags.Parse(strings.Fields(options)), json.Unmarshal([]byte(command), &words))
	health.Test = append([]string{"CMD"}, words...)
	return &health, err
}
