package client

import (
	"context"
	"fmt"
	"strings"
)

// namePart escapes the separators of a relay's publisher name and of its record's fields.
var namePart = strings.NewReplacer("%", "%25", ":", "%3A", "#", "%23")

// publisherName returns the name under which an input's results are published. Relays to one output use the same
// publishing ids, so their names must differ. The recipe's names may not: "bill-eu-orders" is that of
// the group "bill" on "eu-orders", and of "bill-eu" on "orders".
func (r *relay) publisherName(input string) string {
	switch {
	case r.options.Prefix != "":
		return namePart.Replace(r.group) + ":" + namePart.Replace(r.options.Prefix) + ":" + namePart.Replace(input)
	case r.options.RecipePrefix != "":
		return r.options.RecipePrefix + input
	}
	return namePart.Replace(r.group) + ":" + namePart.Replace(input)
}

// checkRecipe refuses to begin a default name where the recipe of release 0.6 has run, because the output
// would not deduplicate the results that are ahead of the stored offset.
func (r *relay) checkRecipe(ctx context.Context, partition string, outputs []string) error {
	if r.options.Prefix != "" || r.options.RecipePrefix != "" {
		return nil
	}
	prefix := r.group + "-"
	for _, stream := range append([]string{r.record.stream}, outputs...) {
		var id uint64
		err := r.client.ask(ctx, relayTimeout, func(conn *Conn) (err error) {
			id, err = conn.QuerySequence(ctx, prefix+partition, stream)
			return err
		})
		if err != nil {
			return fmt.Errorf("read %q: %w", stream, err)
		}
		if id != 0 {
			return fmt.Errorf("%w: the publisher %q has written to %q; if that was this group's earlier relay, set RelayOptions.RecipePrefix to %q, and otherwise choose a RelayOptions.Prefix",
				ErrRelayUnsafe, prefix+partition, stream, prefix)
		}
	}
	return nil
}
