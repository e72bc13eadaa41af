package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/renameio/v2"
	"github.com/pelletier/go-toml/v2"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
)

// A profile has one field for each flag that it can set.
type profile struct {
	Stream       string `toml:"stream,omitempty" json:"stream,omitempty"`
	Addr         string `toml:"addr,omitempty" json:"addr,omitempty"`
	User         string `toml:"user,omitempty" json:"user,omitempty"`
	PasswordFile string `toml:"password_file,omitempty" json:"password_file,omitempty"`
	TLS          bool   `toml:"tls,omitempty" json:"tls,omitempty"`
	CA           string `toml:"ca,omitempty" json:"ca,omitempty"`
	Cert         string `toml:"cert,omitempty" json:"cert,omitempty"`
	Key          string `toml:"key,omitempty" json:"key,omitempty"`
}

// profileFile holds all profiles of a user.
type profileFile struct {
	Current  string             `toml:"current,omitempty"`
	Profiles map[string]profile `toml:"profiles"`
	path     string             // empty if the user has no home folder
}

// profileBytesMax is enough for thousands of profiles.
const profileBytesMax = 1 << 20

func profilePath(getenv func(string) string) string {
	folder := getenv("XDG_CONFIG_HOME")
	if home := getenv("HOME"); folder == "" && home != "" {
		folder = filepath.Join(home, ".config")
	}
	if path := getenv("MILLRACE_PROFILES"); path != "" || folder == "" {
		return path
	}
	return filepath.Join(folder, "millrace", "profiles.toml")
}

// loadProfiles reads the file. A file that can't be found is empty, for whatever reason: service accounts
// often have a home folder that they can't enter.
func loadProfiles(t *terminal.Terminal) (*profileFile, error) {
	f := &profileFile{path: profilePath(t.Getenv), Profiles: map[string]profile{}}
	if _, err := os.Stat(f.path); err != nil {
		return f, nil
	}
	text, err := usertext.Read(f.path, profileBytesMax)
	if err == nil {
		err = toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(f)
	}
	if unknown, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		err = fmt.Errorf("unknown key %q", strings.Join(unknown.Errors[0].Key(), "."))
	} else if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		err = fmt.Errorf("line %d: %w", line, err)
	}
	if err != nil {
		return nil, terminal.Usage("can't read the profiles in %s: %w", f.path, err).Suggest("correct or delete that file")
	}
	return f, nil
}

// updateProfiles changes the file and replaces it atomically.
func updateProfiles(t *terminal.Terminal, change func(*profileFile) error) error {
	f, err := loadProfiles(t)
	if err != nil {
		return err
	}
	if err := change(f); err != nil {
		return err
	}
	if err := f.save(); err != nil {
		return terminal.Fail(terminal.Failed, "can't save the profiles: %w", err).Suggest("MILLRACE_PROFILES=FILE    keep them in another file")
	}
	return nil
}

func (f *profileFile) save() error {
	text, err := toml.Marshal(f)
	if err != nil {
		return err
	}
	switch info, err := os.Stat(f.path); {
	case f.path == "":
		return errors.New("HOME is not set")
	case err == nil && !info.Mode().IsRegular(): // the rename would replace a device
		return fmt.Errorf("%s is not a regular file", f.path)
	case len(text) > profileBytesMax:
		return fmt.Errorf("they take more than %d bytes", profileBytesMax)
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	if target, err := filepath.EvalSymlinks(f.path); err == nil { // the rename would replace a link
		f.path = target
	}
	return renameio.WriteFile(f.path, text, 0o600)
}

func (f *profileFile) find(name string) (profile, error) {
	p, ok := f.Profiles[name]
	if !ok {
		return p, terminal.Fail(terminal.NotFound, "there is no profile %q", name).Suggest("millrace profile list")
	}
	return p, nil
}
