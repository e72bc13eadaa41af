package main

import (
	"context"
	"errors"

	"github.com/millrace/millrace/client"
)

// connect returns a client, and creates the streams that are missing.
func connect(ctx context.Context, url string, options client.Options) (*client.Client, error) {
	cfg, err := client.ParseURL(url)
	if err != nil {
		return nil, err
	}
	broker, err := client.Open(ctx, cfg, options)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(
		broker.DeclareSuperStream(ctx, stream, partitions, map[string]string{"max-age": "7d"}),
		broker.DeclareStream(ctx, deadLetters, nil),
	); err != nil {
		return nil, errors.Join(err, broker.Close())
	}
	return broker, nil
}
