package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/node/config"
)

// This file imports the definitions that the settings name.
//
// Every node does so at every start, and nobody watches a restart. So this import leaves existing
// users and permissions alone: it must not undo an operator's change of a password, tag or pattern.
// It does create a deleted user or permission again. Nodes may import at the same time, because the
// catalog refuses a second create.

const (
	// foundersTimeout bounds the wait for the other founders. A cluster that has shrunk never has
	// the expected number of nodes.
	foundersTimeout  = 10 * time.Second
	foundersEvery    = 20 * time.Millisecond
	importAgainAfter = 5 * time.Second
	// comparisonPauseFactor keeps the comparison of all streams with the file below 5 % of a core.
	comparisonPauseFactor = 20
	// shortfallsNamedMax bounds a health report, which every status request fetches from every node.
	shortfallsNamedMax = 100
)

// readDefinitions returns nil if the settings name no file.
func readDefinitions(c *config.Config) (*definitions.File, error) {
	if c.DefinitionsFile == "" {
		return nil, nil
	}
	text, err := usertext.Read(c.DefinitionsFile, definitions.BytesMax)
	if err != nil {
		return nil, fmt.Errorf("definitions.file: %w", err)
	}
	file, err := definitions.ParseSaved(text)
	if err != nil {
		return nil, fmt.Errorf("definitions.file: %s, %w", c.DefinitionsFile, err)
	}
	return file, nil
}

// loadDefinitions runs early, so that a wrong file stops the start before anything is written.
func (n *Node) loadDefinitions(context.Context) (err error) {
	n.definitions, err = readDefinitions(&n.config)
	return err
}

// importDefinitions imports the configured definitions file. It runs before clients are served. If the cluster
// can't take the changes now, the node serves the streams that exist, and keeps trying.
func (n *Node) importDefinitions(ctx context.Context) error {
	file := n.definitions
	n.definitions = nil
	if file == nil {
		return nil
	}
	n.startup.wait("it imports definitions.file")
	defer n.startup.wait(waitsForLeaders)
	level := hclog.Warn // a change at a restart may bring back a user whom somebody has deleted
	if n.storage.beganEmpty {
		level = hclog.Info
		n.awaitFounders(ctx)
	}
	log := n.log.Named("definitions").With("file", n.config.DefinitionsFile)
	done := func(ctx context.Context) bool {
		err := importAtStart(ctx, n.cluster, file, log, level)
		if err != nil && ctx.Err() == nil {
			log.Error("the import is incomplete, and is tried again", "error", err)
		}
		return err == nil
	}
	if !done(ctx) {
		n.tasks.run(func(ctx context.Context) {
			for finished := false; !finished && wait.Sleep(ctx, importAgainAfter); {
				finished = done(ctx)
			}
		})
	}
	n.watchRetention(file.WantedRetention())
	return ctx.Err()
}

// watchRetention keeps Health informed of the streams that keep less than the file asks for.
func (n *Node) watchRetention(wanted *definitions.WantedRetention) {
	changed := make(chan struct{}, 1)
	unsubscribe := n.cluster.Subscribe(func(changes []catalog.Change) {
		if slices.ContainsFunc(changes, func(c catalog.Change) bool { return c.Kind == catalog.StreamChanged }) {
			wait.Signal(changed)
		}
	})
	compare := func() (pause time.Duration) {
		began := time.Now()
		n.shortfalls.Store(new(wanted.Shortfalls(n.cluster.View())))
		return time.Since(began) * comparisonPauseFactor
	}
	pause := compare()
	n.tasks.run(func(ctx context.Context) {
		defer unsubscribe()
		for wait.Sleep(ctx, pause) {
			select {
			case <-changed:
				pause = compare()
			case <-ctx.Done():
			}
		}
	})
}

// awaitFounders keeps the first node of a new cluster from getting all leaders and the only replicas.
func (n *Node) awaitFounders(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, foundersTimeout)
	defer cancel()
	for running := true; running; running = wait.Sleep(ctx, foundersEvery) {
		up := 0
		for member := range n.cluster.View().Nodes() {
			if n.cluster.Up(member.ID) {
				up++
			}
		}
		if up >= n.config.BootstrapExpect {
			return
		}
	}
}

// importAtStart logs each change at a level, and warns of each entry that is left out.
func importAtStart(ctx context.Context, c *cluster.Cluster, file *definitions.File, log hclog.Logger, level hclog.Level) error {
	ctx = actor.With(ctx, catalog.Actor{User: "(definitions.file)", Port: "file", Node: string(c.Node())})
	options := definitions.Options{AtStart: true, Proves: password.NewProver().Proves}
	view := c.View()
	changes := 0
	plan := definitions.NewPlan(keepingAccess(file, view).KeepingKafkaConfigs(view), view, options)
	for _, f := range plan.Findings() {
		log.Warn("the import of definitions has a finding", "kind", f.Kind, "vhost", f.VHost, "finding", f.Text)
	}
	err := plan.Apply(ctx, c, func(e definitions.Entry) {
		changes++
		log.Log(level, "definition imported", "kind", e.Kind, "name", e.Name, "vhost", e.VHost, "outcome", e.Outcome)
	})
	if err != nil {
		return err
	}
	// A second plan shows what still differs. The first one's report would also list the entries
	// that another node has created meanwhile.
	left := 0
	for _, e := range definitions.NewPlan(file, c.View(), options).Report.Entries {
		switch e.Outcome {
		case definitions.Unchanged, definitions.Ignored:
			continue
		case definitions.Created, definitions.Updated:
			e.Reason = "the cluster differs from the file; millrace import definitions applies the file"
		}
		left++
		log.Warn("definition left out", "kind", e.Kind, "name", e.Name, "vhost", e.VHost, "why", e.Reason)
	}
	log.Info("definitions imported", "changes", changes, "left_out", left)
	return nil
}

// keepingAccess returns a copy of a file that changes no existing password, tag or permission.
// Only guest's first password gives way, because nobody has chosen it.
func keepingAccess(file *definitions.File, view *catalog.State) *definitions.File {
	f := *file
	f.Users = slices.Clone(f.Users)
	for i, u := range f.Users {
		if old, exists := view.User(u.Name); exists {
			f.Users[i].Tags = nil
			if u.Name != password.Guest || old.Hash != password.GuestHash {
				f.Users[i].DropPassword()
			}
		}
	}
	f.Permissions = slices.DeleteFunc(slices.Clone(f.Permissions), func(p admin.Permission) bool {
		_, exists := view.Permission(p.VHost, p.User)
		return exists
	})
	f.TopicPermissions = slices.DeleteFunc(slices.Clone(f.TopicPermissions), func(p definitions.TopicPermission) bool {
		_, exists := p.Existing(view)
		return exists
	})
	return &f
}
