package output

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// Formats are the values of -o. JSON is a stable contract with golden tests, and CSV has the same
// numbers. Tables are for people and may change.
var Formats = []string{"table", "wide", "json", "ndjson", "yaml", "csv", "name"}

// A Listing is a result with rows. Each row has a value for JSON and YAML, and cells for tables and
// CSV. -o name prints the first column.
type Listing struct {
	Columns []Column
	rows    [][]Cell
	values  []any
}

// NewListing returns a Listing without rows.
func NewListing(columns ...Column) *Listing { return &Listing{Columns: columns} }

// Column describes one column of a Listing.
type Column struct {
	title        string
	rightAligned bool
	wide         bool // only in wide tables and CSV
	csv          string
	former       string // the title in earlier releases, which --sort still takes
}

// Left and Right declare a column with that alignment.
func Left(title string) Column  { return Column{title: title} }
func Right(title string) Column { return Column{title: title, rightAligned: true} }

// Wide declares a column that only a wide table and CSV show.
func Wide(c Column) Column {
	c.wide = true
	return c
}

// Named sets the column's CSV header. Like a JSON field, the name should end in its unit.
func (c Column) Named(csv string) Column {
	c.csv = csv
	return c
}

// Formerly gives a column's title in earlier releases. It stays in CSV, unless the column is Named.
func (c Column) Formerly(title string) Column {
	c.former = title
	return c
}

// name returns the column's CSV header.
func (c Column) name() string {
	if c.csv != "" {
		return c.csv
	}
	return strings.ReplaceAll(strings.ToLower(cmp.Or(c.former, c.title)), " ", "_")
}

// Add appends a row. Each cell is a Cell or a string.
func (l *Listing) Add(value any, cells ...any) {
	var row []Cell
	for _, c := range cells {
		if text, ok := c.(string); ok {
			c = TextCell(text)
		}
		row = append(row, c.(Cell))
	}
	l.values = append(l.values, value)
	l.rows = append(l.rows, row)
}

// Print writes l in one of Formats.
func (l *Listing) Print(w io.Writer, format string) error {
	switch format {
	case "json", "yaml":
		return PrintOne(w, format, append([]any{}, l.values...), nil) // empty is [], not null
	case "ndjson":
		enc := json.NewEncoder(w)
		for _, v := range l.values {
			if err := enc.Encode(v); err != nil {
				return err
			}
		}
		return nil
	case "csv":
		return l.printCSV(w)
	case "name":
		for _, row := range l.rows {
			name := row[0].Text
			if strings.ContainsAny(name, "\n\r") { // scripts would take it for several names
				name = shell.Visible(name)
			}
			if _, err := fmt.Fprintln(w, name); err != nil {
				return err
			}
		}
		return nil
	}
	return l.printTable(w, format == "wide")
}

func (l *Listing) printCSV(w io.Writer) error {
	var names []string
	for _, c := range l.Columns {
		names = append(names, c.name())
	}
	lines := [][]string{names}
	for _, row := range l.rows {
		var line []string
		for _, c := range row {
			line = append(line, c.CSV)
		}
		lines = append(lines, line)
	}
	return writeCSV(w, lines)
}

// PrintOne writes a single value as JSON, YAML or CSV. For the other formats it calls show.
func PrintOne(w io.Writer, format string, value any, show func(io.Writer) error) error {
	switch format {
	case "json":
		return PrintJSON(w, value)
	case "ndjson":
		return json.NewEncoder(w).Encode(value)
	case "yaml":
		return printYAML(w, value)
	case "csv":
		return printFields(w, value)
	}
	return show(w)
}

// Printf is PrintOne for a value that people see as formatted text.
func Printf(w io.Writer, format string, value any, text string, args ...any) error {
	return PrintOne(w, format, value, func(w io.Writer) error {
		_, err := terminal.Fprintf(w, text, args...)
		return err
	})
}

// printYAML writes value with the same keys and key order as its JSON.
func printYAML(w io.Writer, value any) error {
	document, err := asYAML(value)
	if err != nil {
		return err
	}
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	if err := enc.Encode(document); err != nil {
		return err
	}
	return enc.Close()
}

// asYAML returns a tree with the field names and the order of value's JSON. A YAML parser can't read that
// JSON, because it refuses some control characters and long keys.
func asYAML(value any) (*yaml.Node, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	tokens := json.NewDecoder(bytes.NewReader(text))
	tokens.UseNumber()
	return nextNode(tokens)
}

// nextNode reads one JSON value. The content of a mapping is its keys and values in turn.
func nextNode(tokens *json.Decoder) (*yaml.Node, error) {
	token, err := tokens.Token()
	if err != nil {
		return nil, err
	}
	switch token := token.(type) {
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}, nil
	case bool, json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token)}, nil
	case string: // the tag puts quotes around a text that looks like another type
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: token}, nil
	}
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if token == json.Delim('{') {
		n.Kind = yaml.MappingNode
	}
	for tokens.More() {
		inner, err := nextNode(tokens)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, inner)
	}
	_, err = tokens.Token() // the closing bracket
	return n, err
}

// printFields writes a single value as CSV, one line per field. Nested fields get dotted names.
func printFields(w io.Writer, value any) error {
	document, err := asYAML(value)
	if err != nil {
		return err
	}
	lines := [][]string{{"field", "value"}}
	var fields func(prefix string, n *yaml.Node)
	fields = func(prefix string, n *yaml.Node) {
		if n.Kind == yaml.ScalarNode {
			lines = append(lines, []string{strings.TrimPrefix(prefix, "."), n.Value})
		}
		for i, inner := range n.Content {
			name := prefix
			switch n.Kind {
			case yaml.MappingNode:
				if i%2 == 0 {
					continue
				}
				name += "." + n.Content[i-1].Value
			case yaml.SequenceNode:
				name += "." + strconv.Itoa(i)
			}
			fields(name, inner)
		}
	}
	fields("", document)
	return writeCSV(w, lines)
}

// PrintJSON writes value as indented JSON.
func PrintJSON(w io.Writer, value any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(value)
}

// CheckFormat returns a usage error unless format is one of Formats.
func CheckFormat(format string) error {
	if slices.Contains(Formats, format) {
		return nil
	}
	return terminal.Usage("-o %s is not an output format", format).Suggest("one of " + strings.Join(Formats, ", "))
}
