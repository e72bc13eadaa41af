package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/millrace/millrace/internal/usertext"
)

const (
	// fileBytesMax is a hundred times a file with every setting and its comment.
	fileBytesMax = 1 << 20
	// bracketsMax bounds the nesting of values. The parser is recursive, so a million levels
	// would overflow the stack.
	bracketsMax = 10_000
	// keyBytesMax is more than any setting's key has. Longer keys are truncated, so that a long
	// table name costs nothing for each key in it.
	keyBytesMax = 100
)

// A tomlFile is a file of settings that is being read.
type tomlFile struct {
	path    string
	text    []byte
	parser  unstable.Parser
	values  source
	tables  map[string]int // the line of each
	unknown complaints
	// line is the line number at the offset at, which only grows.
	line, at int
}

// readFile reads a TOML file key by key. Decoding it into Go values would lose the line
// numbers.
func readFile(path string) (source, error) {
	text, err := usertext.Read(path, fileBytesMax)
	if err != nil {
		return nil, fmt.Errorf("read configuration file: %w", err)
	}
	if bytes.Count(text, []byte{'['})+bytes.Count(text, []byte{'{'}) > bracketsMax {
		return nil, fmt.Errorf("read configuration file: %s has more than %d brackets", path, bracketsMax)
	}
	f := &tomlFile{path: path, text: append(text, '\n'), values: source{}, tables: map[string]int{}, line: 1}
	return f.values, f.read()
}

func (f *tomlFile) read() error {
	f.parser.Reset(f.text)
	table := ""
	empty := false
	leave := func() {
		if empty && !slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, table+".") }) {
			f.refuse(table)
		}
	}
	for f.parser.NextExpression() {
		e := f.parser.Expression()
		if e.Kind == unstable.KeyValue {
			empty = false
			if err := f.take(join(table, f.key(e)), e.Value()); err != nil {
				return err
			}
			continue
		}
		leave()
		table = f.key(e)
		empty = true
		if before, twice := f.tables[table]; twice {
			return fmt.Errorf("%s: the table [%s] is there already, in line %d", f.place(), table, before)
		}
		f.tables[table] = f.line
	}
	if err := f.parser.Error(); err != nil {
		return f.syntaxError(err)
	}
	leave()
	return f.unknown.err()
}

// take stores a value, or those in an inline table.
func (f *tomlFile) take(key string, value *unstable.Node) error {
	if value.Kind == unstable.InlineTable {
		for children := value.Children(); children.Next(); {
			pair := children.Node()
			if err := f.take(join(key, f.key(pair)), pair.Value()); err != nil {
				return err
			}
		}
		return nil
	}
	if !slices.Contains(keys, key) {
		f.refuse(key)
		return nil
	}
	if before, twice := f.values[key]; twice {
		return fmt.Errorf("%s: %s is set already (%s)", f.place(), key, before.place)
	}
	g := givenValue{source: "file " + f.path, place: f.place()}
	if value.Kind != unstable.Array {
		g.texts = []string{string(value.Data)}
		f.values[key] = g
		return nil
	}
	g.list = true
	for children := value.Children(); children.Next(); {
		item := children.Node()
		if item.Kind == unstable.Array || item.Kind == unstable.InlineTable {
			return fmt.Errorf("%s is a list of lists, but must be a list of texts (%s)", key, g.place)
		}
		g.texts = append(g.texts, string(item.Data))
	}
	f.values[key] = g
	return nil
}

func (f *tomlFile) refuse(key string) {
	f.unknown.add(func() error { return unknownKey(key, f.place(), usertext.Nearest(key, keys, typosMax)) })
}

// key returns the dotted key of an expression, and advances to its line.
func (f *tomlFile) key(e *unstable.Node) string {
	key := ""
	for parts := e.Key(); parts.Next(); {
		part := parts.Node()
		f.moveTo(int(part.Raw.Offset))
		key = join(key, string(part.Data[:min(len(part.Data), keyBytesMax)]))
	}
	return key
}

func join(table, key string) string {
	if table != "" {
		key = table + "." + key
	}
	return key[:min(len(key), keyBytesMax)]
}

func (f *tomlFile) moveTo(at int) {
	if at > f.at {
		f.line += bytes.Count(f.text[f.at:at], []byte{'\n'})
		f.at = at
	}
}

func (f *tomlFile) place() string { return fmt.Sprintf("%s, line %d", f.path, f.line) }

// lookalikes are the characters that web pages and word processors substitute for spaces and
// quotes.
const lookalikes = "\u00a0\u2018\u2019\u201c\u201d"

// syntaxError quotes the faulty line, with invisible characters escaped. It hides a line that may
// hold a password, because the error goes to the log.
func (f *tomlFile) syntaxError(err error) error {
	var at *unstable.ParserError
	if errors.As(err, &at) {
		f.moveTo(int(f.parser.Range(at.Highlight).Offset))
	}
	line, _, _ := bytes.Cut(f.text[bytes.LastIndexByte(f.text[:f.at], '\n')+1:], []byte{'\n'})
	shown := fmt.Sprintf("%+q", line[:min(len(line), keyBytesMax)])
	if lower := strings.ToLower(string(line)); strings.Count(lower, "password") > strings.Count(lower, "password_file") {
		err = errors.New("check the quotes")
		shown = "the line is hidden, because it may hold a password" // err may quote it too
	}
	if bytes.ContainsAny(line, lookalikes) {
		err = fmt.Errorf("%w, perhaps for a no-break space or a curly quote", err)
	}
	return fmt.Errorf("%s is not valid TOML: %w: %s", f.place(), err, shown)
}
