package remote

import (
	"context"

	"github.com/millrace/millrace/backup"
)

// MayServeKafka reports whether Kafka's applications may use the cluster. It is true if the node does not say.
func (a *API) MayServeKafka(ctx context.Context) bool {
	var ready backup.Ready
	return a.Call(ctx, "GET", backup.Path+"ready", nil, &ready) != nil || !ready.WithoutKafka
}
