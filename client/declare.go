package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/millrace/millrace/wire"
)

// argumentForms has the forms that brokers take for the values of arguments.
var argumentForms = []struct {
	key  string
	form *regexp.Regexp
	hint string
}{
	{"max-age", regexp.MustCompile(`^0*[1-9]\d*[YMDhms]$`), "a whole number and one of the units Y M D h m s, such as 7D"},
	{"max-length-bytes", wholeNumber, "a whole number of bytes"},
	{"stream-max-segment-size-bytes", wholeNumber, "a whole number of bytes"},
	{"stream-filter-size-bytes", wholeNumber, "a whole number of bytes"},
	{"initial-cluster-size", wholeNumber, "a whole number"},
}

var wholeNumber = regexp.MustCompile(`^0*[1-9]\d*$`)

// declare creates a stream or super stream, and succeeds if it exists already. The protocol's refusal
// has only a code, so declare adds the reason.
func (c *Client) declare(ctx context.Context, name string, given map[string]string, create func(*Conn, map[string]string) error) error {
	arguments := maps.Clone(given)
	limit, renamed := given["max-bytes"]
	if _, both := given["max-length-bytes"]; renamed && !both {
		delete(arguments, "max-bytes")
		arguments["max-length-bytes"] = limit
	}
	err := c.ask(ctx, c.timeout(timeoutDefault), func(conn *Conn) error {
		err := create(conn, arguments)
		if !renamed || Code(err) != wire.CodePreconditionFailed || !exists(ctx, conn, name) {
			return err
		}
		// An earlier release may have created the stream without the limit.
		if err = create(conn, given); Code(err) == wire.CodeStreamAlreadyExists {
			c.options.Log.Warn("the stream exists without max-bytes; millrace stream retention sets it", "stream", name)
		}
		return err
	})
	switch code := Code(err); {
	case err == nil, code == wire.CodeStreamAlreadyExists:
		return nil
	case code == wire.CodePreconditionFailed && errors.Unwrap(err) == nil:
		return fmt.Errorf("declare %q: %s: %w", name, whyRefused(arguments), err)
	}
	return fmt.Errorf("declare %q: %w", name, err)
}

func exists(ctx context.Context, conn *Conn, stream string) bool {
	answer, err := conn.Metadata(ctx, stream)
	return err == nil && slices.ContainsFunc(answer.Streams.Slice(), func(s wire.StreamMetadata) bool { return s.Code == wire.CodeOK })
}

func whyRefused(arguments map[string]string) string {
	for _, a := range argumentForms {
		if value, given := arguments[a.key]; given && !a.form.MatchString(value) {
			return fmt.Sprintf("%s is %q, but must be %s", a.key, value, a.hint)
		}
	}
	return "it exists with other arguments, or its name or an argument is not allowed, or a limit is reached"
}
