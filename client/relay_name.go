package client

import (
	"context"
	"fmt"
	"strings"
)

// namePart escapes the separator of a relay's publisher name.
var namePart = strings.NewReplacer("%", "%25", ":", "%3A")

// publisherName returns the name under which an input's results are published. Relays to one output use the same
// publishing ids, so their names must differ. The recipe's names can collide: "bill-eu-orders" is that of
// the group "bill" on "eu-orders", and of "bill-eu" on "orders". The input is not escaped, because checkStable looks for it.
func (r *relay) publisherName(input string) string {
	if r.options.Prefix == "" && r.options.RecipePrefix != "" {
		return r.options.RecipePrefix + input
	}
	return namePart.Replace(r.group) + ":" + namePart.Replace(r.options.Prefix) + ":" + input
}

// checkRecipe refuses to begin another name where the recipe of release 0.6 has run, because the output
// would not deduplicate the results that are ahead of the stored offset. It also refuses a RecipePrefix whose
// results may be another group's. The caller has found no record of the name.
func (r *relay) checkRecipe(ctx context.Context, partition string, outputs []string, hasResults bool) error {
	prefix := r.group + "-"
	if r.options.Prefix != "" || r.options.RecipePrefix == prefix {
		return nil
	}
	streams := append([]string{r.record.stream}, outputs...)
	ids, err := r.client.sequences(ctx, relayTimeout, prefix+partition, streams)
	if err != nil {
		return err
	}
	for i, id := range ids {
		if id != 0 {
			return fmt.Errorf("%w: the publisher %q has written to %q; if that was this group's earlier relay, set RelayOptions.RecipePrefix to %q or to its latest prefix, and otherwise choose a RelayOptions.Prefix",
				ErrRelayUnsafe, prefix+partition, streams[i], prefix)
		}
	}
	if r.options.RecipePrefix != "" && hasResults {
		return fmt.Errorf("%w: the output has results of the publisher %q, which %q does not record as this group's; correct RelayOptions.RecipePrefix, or, if the record was lost, restore it or run the recipe once more; a new RelayOptions.Prefix is exact only after a clean stop and with a complete output",
			ErrRelayUnsafe, r.publisherName(partition), r.record.stream)
	}
	return nil
}
