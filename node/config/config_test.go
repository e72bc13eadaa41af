package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func load(t *testing.T, toml string, environ []string, args ...string) (Config, error) {
	t.Helper()
	path := ""
	if toml != "" {
		path = filepath.Join(t.TempDir(), "millrace.toml")
		if err := os.WriteFile(path, []byte(toml), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(flags, Server())
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return Load(Server(), path, environ, flags)
}

func TestLoad_flagBeatsEnvironmentBeatsFile(t *testing.T) {
	file := "[stream]\naddr = 'file:1'\n[http]\naddr = 'file:2'\n[node]\naddr = 'file:3'\n"
	environ := []string{"MILLRACE_HTTP__ADDR=env:2", "MILLRACE_NODE__ADDR=env:3"}
	c, err := load(t, file, environ, "--node-addr", "flag:3")
	if err != nil {
		t.Fatal(err)
	}
	rows := []struct{ name, got, want string }{
		{"file over default", c.StreamAddr, "file:1"},
		{"environment over file", c.HTTPAddr, "env:2"},
		{"flag over environment", c.NodeAddr, "flag:3"},
		{"default where no source speaks", c.GossipAddr, Server().GossipAddr},
	}
	for _, row := range rows {
		if row.got != row.want {
			t.Errorf("%s: got %q, want %q", row.name, row.got, row.want)
		}
	}
}

// TestLoad_everySettingFromEverySource sets each key by file, environment and
// flag, so that a setting without a field, or a field without a setting's
// spelling, is found.
func TestLoad_everySettingFromEverySource(t *testing.T) {
	for i, s := range new(Config).settings() {
		literal, text := `"localhost:1"`, "localhost:1"
		switch s.field.(type) {
		case *int, *int64, *uint32:
			literal = "1"
			text = "1"
		case *time.Duration:
			literal = `"1s"`
			text = "1s"
		case *[]string:
			literal = `["localhost:1"]`
			text = "localhost:1"
		}
		section, name, nested := strings.Cut(s.key, ".")
		toml := section + " = " + literal + "\n"
		if nested {
			toml = "[" + section + "]\n" + name + " = " + literal + "\n"
		}
		fromFile, fileErr := load(t, toml, nil)
		fromEnv, envErr := load(t, "", []string{s.env() + "=" + text})
		fromFlag, flagErr := fromEnv, envErr
		if !s.secret {
			fromFlag, flagErr = load(t, "", nil, "--"+s.flag()+"="+text)
		}
		for _, got := range []struct {
			source string
			c      Config
			err    error
		}{{"file", fromFile, fileErr}, {"environment", fromEnv, envErr}, {"flag", fromFlag, flagErr}} {
			if value := spell(got.c.settings()[i].field); value != text {
				t.Errorf("%s by %s: got %q, want %q (error %v)", s.key, got.source, value, text, got.err)
			}
		}
	}
}

// spell writes a field as the test's sources do.
func spell(field any) string {
	switch v := field.(type) {
	case *[]string:
		return strings.Join(*v, ",")
	case *time.Duration:
		return v.String()
	}
	return fmt.Sprint(reflect.ValueOf(field).Elem().Interface())
}

// Settings files of 0.1 may have 0 where they mean the default.
func TestLoad_zeroIsTheDefault(t *testing.T) {
	for _, variable := range []string{"MILLRACE_STREAM__CONNECTIONS=0", "MILLRACE_STREAM__HANDSHAKE_TIMEOUT=0"} {
		if _, err := Load(Server(), "", []string{variable}, pflag.NewFlagSet("", pflag.ContinueOnError)); err != nil {
			t.Errorf("%s: %v", variable, err)
		}
	}
}

func TestLoad_badValueIsNamed(t *testing.T) {
	for _, row := range []struct{ toml, says string }{
		{"[advertised]\nport = 'many'\n", `advertised.port is "many", but must be a whole number`},
		{"[stream]\nheartbeat = 'soon'\n", `stream.heartbeat is "soon", but must be a time`},
	} {
		if _, err := load(t, row.toml, nil); err == nil || !strings.Contains(err.Error(), row.says) {
			t.Errorf("%q: %v, want it to say %q", row.toml, err, row.says)
		}
	}
}

func TestLoad_unknownKeyStopsAndIsNamed(t *testing.T) {
	rows := []struct {
		name, toml string
		environ    []string
		says       []string
	}{
		{"misspelt in the file", "[stream]\nadr = ':1'\n", nil, []string{"stream.adr", "millrace.toml", `did you mean "stream.addr"`}},
		{"unknown section", "[nonsense]\nspeed = 3\n", nil, []string{"nonsense.speed"}},
		{"two at once", "a = 1\nb = 2\n", nil, []string{`"a"`, `"b"`}},
		{"in the environment", "", []string{"MILLRACE_STREAM__ADRR=:1"}, []string{"MILLRACE_STREAM__ADRR", "MILLRACE_STREAM__ADDR"}},
	}
	for _, row := range rows {
		_, err := load(t, row.toml, row.environ)
		if !errors.Is(err, ErrUnknownKey) {
			t.Errorf("%s: got error %v, want ErrUnknownKey", row.name, err)
			continue
		}
		for _, part := range row.says {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %q does not say %q", row.name, err, part)
			}
		}
	}
}

func TestLoad_leavesOthersVariablesAlone(t *testing.T) {
	if _, err := load(t, "", []string{"MILLRACE_PORT=tcp://10.0.0.1:5552", "MILLRACE_ADDR=http://localhost:1", "OTHER__THING=1"}); err != nil {
		t.Error(err)
	}
}

func TestLoad_fileProblems(t *testing.T) {
	if _, err := load(t, "[stream\n", nil); err == nil || !strings.Contains(err.Error(), "millrace.toml") {
		t.Errorf("broken TOML: got %v, want an error that names the file", err)
	}
	_, err := Load(Server(), filepath.Join(t.TempDir(), "none.toml"), nil, pflag.NewFlagSet("", pflag.ContinueOnError))
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing file: got %v", err)
	}
}

func TestValidate_saysEveryProblem(t *testing.T) {
	c := Server()
	c.DataDir = ""
	c.StreamAddr = "5552"
	c.AdvertisedPort = 70000
	c.LogLevel = "loud"
	c.NodeName = "a/b"
	c.BootstrapExpect = 300
	c.Join = []string{"n2"}
	c.HTTPHosts = []string{"http://broker.example.com:7080"}
	err := c.Validate()
	for _, key := range []string{"data.dir", "stream.addr", "advertised.port", "log.level", "node.name", "bootstrap.expect", "join", "cluster.secret_file", "http.hosts"} {
		if err == nil || !strings.Contains(err.Error(), key+":") {
			t.Errorf("%s is wrong, but the error does not say so: %v", key, err)
		}
	}
	for _, c := range []Config{Server(), Dev()} {
		if err := c.Validate(); err != nil {
			t.Errorf("the defaults are refused: %v", err)
		}
	}
}

// Every limit of the stream port that the broker names, in its comments and in
// what it tells when the limit bites, can be set.
func TestSettings_haveEveryLimitOfTheBroker(t *testing.T) {
	source, err := os.ReadFile(filepath.Join("..", "..", "broker", "config.go"))
	if err != nil {
		t.Fatal(err)
	}
	named := regexp.MustCompile(`"(stream\.[a-z_]+)"`).FindAllSubmatch(source, -1)
	if len(named) < 15 {
		t.Fatalf("%d limits found", len(named))
	}
	for _, key := range named {
		if !slices.Contains(keys, string(key[1])) {
			t.Errorf("%s is no setting", key[1])
		}
	}
}

// Every time has a range that holds its default.
func TestSettings_haveRanges(t *testing.T) {
	for i, key := range keys {
		c := Server()
		field, is := c.settings()[i].field.(*time.Duration)
		if !is {
			continue
		}
		for _, beyond := range []time.Duration{time.Nanosecond, 100 * 365 * 24 * time.Hour} {
			*field = beyond
			allowed := beyond == time.Nanosecond && (key == "tracking.grace" || key == "undelete.window")
			if err := c.Validate(); !allowed && (err == nil || !strings.Contains(err.Error(), key+": ")) {
				t.Errorf("%s may be %s: %v", key, beyond, err)
			}
		}
	}
}

// Readers of files with variables differ in what they leave around a value.
func TestLoad_variablesFromFiles(t *testing.T) {
	odd := filepath.Join(t.TempDir(), "data ")
	if err := os.Mkdir(odd, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		variable string
		of       func(Config) string
		want     string
	}{
		{"MILLRACE_LOG__LEVEL=\"debug\"\r", func(c Config) string { return c.LogLevel }, "debug"},
		{"MILLRACE_DATA__DIR='/var/lib/millrace' ", func(c Config) string { return c.DataDir }, "/var/lib/millrace"},
		{"MILLRACE_DATA__DIR=" + odd, func(c Config) string { return c.DataDir }, odd},
		{"MILLRACE_STREAM__LOOPBACK_USERS=\"\"", func(c Config) string { return strings.Join(c.Broker.LoopbackUsers, ",") }, "guest"},
		{"MILLRACE_STREAM__LOOPBACK_USERS=,", func(c Config) string { return strings.Join(c.Broker.LoopbackUsers, ",") }, "guest"},
		{"MILLRACE_STREAM__LOOPBACK_USERS=\"ann,bob\"", func(c Config) string { return strings.Join(c.Broker.LoopbackUsers, ",") }, "ann,bob"},
	} {
		c, err := load(t, "", []string{row.variable})
		if got := row.of(c); got != row.want || err != nil {
			t.Errorf("%q is %q, %v, want %q", row.variable, got, err, row.want)
		}
	}
}

func TestLoad_fileBeatsTheDefaultsOfAPackage(t *testing.T) {
	packaged := []string{"MILLRACE_DEFAULT_DATA__DIR=/var/lib/millrace", "MILLRACE_DEFAULT_HTTP__ADDR=:7080"}
	for _, row := range []struct {
		toml, variable  string
		args            []string
		dir, passedOver string
	}{
		{dir: "/var/lib/millrace"},
		{toml: "data.dir = '/var/lib/millrace'", dir: "/var/lib/millrace"},
		{toml: "data.dir = '/data'", dir: "/data", passedOver: "/var/lib/millrace"},
		{variable: "MILLRACE_DATA__DIR=/data", dir: "/data", passedOver: "/var/lib/millrace"},
		{args: []string{"--data-dir", "/data"}, dir: "/data"}, // a flag has always counted
	} {
		c, err := load(t, row.toml, append(packaged, row.variable), row.args...)
		if err != nil || c.DataDir != row.dir || c.DefaultDataDir != row.passedOver || c.HTTPAddr != ":7080" {
			t.Errorf("%+v: got %q in place of %q, %q, %v", row, c.DataDir, c.DefaultDataDir, c.HTTPAddr, err)
		}
	}
	if _, err := load(t, "", []string{"MILLRACE_DEFAULT_DATA__DIRR=/x"}); err == nil || !strings.Contains(err.Error(), `mean "MILLRACE_DEFAULT_DATA__DIR"`) {
		t.Errorf("a misspelled default gives %v", err)
	}
}

func TestLoad_passwordIsNeverShown(t *testing.T) {
	const variable = "MILLRACE_BOOTSTRAP__ADMIN_PASSWORD="
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddFlags(flags, Server())
	all, err := Explain(Server(), "", []string{variable + "sesame"}, flags)
	if shown := fmt.Sprint(all); err != nil || strings.Contains(shown, "sesame") || flags.Lookup("bootstrap-admin-password") != nil {
		t.Errorf("the password has a flag, or is shown: %v, %s", err, shown)
	}
	for _, row := range []struct{ toml, variable, says string }{
		{"", variable + "sesame\r", "a line break"},
		{"", variable + `"sesame"`, "quotes around it"},
		{"bootstrap.admin_password = ['sesame']", "", "not a list"},
		{"bootstrap.admin_password = sesame", "", "line 1 is not valid TOML"},
		{"[bootstrap]\nadmin_password = \u201csesame\u201d", "", "a curly quote"},
		{`bootstrap = {admin_password = "sesame\d"}`, "", "is not valid TOML"},
		{"bootstrap.admin_password_file = /a/file", "", "/a/file"},
		{"bootstrap.admin_password_file = 'file'", variable + "sesame", "not both"},
	} {
		if _, err := load(t, row.toml, []string{row.variable}); err == nil || !strings.Contains(err.Error(), row.says) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%+v: %v", row, err)
		}
	}
}

// The example in a refusal has the usual port of that setting.
func TestLoad_adviceOnAnAddress(t *testing.T) {
	for flag, port := range map[string]string{
		"stream-addr": "5552", "stream-tls-addr": "5551", "amqp-addr": "5672", "amqp-tls-addr": "5671",
		"kafka-addr": "9092", "kafka-tls-addr": "9093", "kafka-advertised": "9092", "kafka-tls-advertised": "9093",
		"http-addr": "7080", "http-tls-addr": "7443", "management-addr": "15672", "management-tls-addr": "15671",
		"node-addr": "7081", "node-advertised": "7081", "join": "7081", "gossip-addr": "7946",
	} {
		for value, want := range map[string]string{"a": "such as localhost:" + port, "tcp://a:1": "leave out the scheme"} {
			if _, err := load(t, "", nil, "--"+flag, value); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("--%s %s: %v, want %q", flag, value, err, want)
			}
		}
	}
}

// The node adds brackets itself when it joins an IPv6 address and a port.
func TestLoad_advertisedHostLosesItsBrackets(t *testing.T) {
	for given, want := range map[string]string{"[::1]": "::1", "::1": "::1", "[fe80::1%eth0]": "fe80::1%eth0", "[a]": "[a]", "[::1": "[::1", "a": "a"} {
		c, err := load(t, "", nil, "--advertised-host", given, "--advertised-tls-host", given)
		if err != nil || c.AdvertisedHost != want || c.AdvertisedTLSHost != want {
			t.Errorf("%s is read as %s, and for TLS as %s (%v), want %s", given, c.AdvertisedHost, c.AdvertisedTLSHost, err, want)
		}
	}
}
