package backups

import (
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// selectDefinitions applies the selection, and keeps the backup's routing for addInboundBindings.
func (r *restore) selectDefinitions() (targets map[key]key, _ error) {
	r.routing = &definitions.File{Exchanges: slices.Clone(r.definitions.Exchanges), Bindings: slices.Clone(r.definitions.Bindings)}
	return r.chosen.apply(r.definitions)
}

// addInboundBindings binds the streams that return under their own names to the exchanges outside the selection.
// Those would otherwise confirm messages for them, and store none.
func (r *restore) addInboundBindings(cluster *definitions.File) {
	jobs := indexBy(r.jobs, (*importJob).key)
	saved := partitionsOf(r.routing)
	present := partitionsOf(cluster)
	for _, b := range r.routing.Bindings {
		exchange := key{b.VHost, b.Source}
		job := jobs[key{b.VHost, b.Destination}]
		if toExchange(b) || job == nil || job.savedAs != job.key() || r.chosen.covers(b.VHost, b.Source) {
			continue
		}
		exists := (&catalog.Exchange{Name: b.Source}).BuiltIn() ||
			slices.ContainsFunc(cluster.Exchanges, func(x definitions.Exchange) bool { return key{x.VHost, x.Name} == exchange })
		isNew := func(p partition) bool { return !slices.Contains(saved[exchange], p) }
		switch {
		case !exists:
			r.note("the binding of %q to %q is left out, because that exchange does not exist; a further --only restores it", b.Destination, b.Source)
		case slices.ContainsFunc(present[exchange], isNew):
			r.refuse(definitions.Entry{Kind: "binding", Name: b.Source + " → " + b.Destination, VHost: b.VHost, Outcome: definitions.Skipped,
				Reason: "the exchange has other partitions now, and one more would move hashed keys; millrace exchange bind adds it"})
		default:
			r.definitions.Bindings = append(r.definitions.Bindings, b)
		}
	}
}
