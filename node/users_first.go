package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/node/config"
)

// firstUsers returns the users with which this node would found a cluster. A member of a
// cluster founds none, so it does not need the password's file any more.
func firstUsers(c *config.Config) ([]catalog.User, error) {
	tags := []string{catalog.AdministratorTag}
	if c.Dev && cmp.Or(c.KafkaAddr, c.KafkaTLSAddr) != "" {
		tags = append(tags, catalog.KafkaAlterTag)
	}
	name, given := c.FirstAdministrator()
	if !given && !c.Image.LacksPassword {
		return []catalog.User{{Name: password.Guest, Hash: password.GuestHash, Tags: tags}}, nil
	}
	if id, err := identity.Load(c.DataDir); err == nil && id.Cluster != "" && !id.Founding {
		return nil, nil
	}
	if !given {
		return nil, errors.New("RABBITMQ_DEFAULT_USER needs a password: set RABBITMQ_DEFAULT_PASS")
	}
	hash, err := firstHash(c)
	return []catalog.User{{Name: name, Hash: hash, Tags: tags}}, err
}

func firstHash(c *config.Config) (hash string, err error) {
	key := "bootstrap.admin_password"
	if c.AdminPassword != "" {
		hash, err = admin.Secret{Password: c.AdminPassword}.Stored()
	} else {
		key += "_file"
		hash, err = hashOfFile(c.AdminPasswordFile)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", key, err)
	}
	return hash, nil
}

func hashOfFile(path string) (string, error) {
	text, err := usertext.Read(path, usertext.SecretBytesMax)
	switch secret := strings.TrimRight(string(text), "\n"); {
	case err != nil:
		return "", err
	case secret == "":
		return "", errors.New("the password is empty")
	case strings.TrimSpace(secret) != secret || strings.Contains(secret, "\n"):
		return "", errors.New("the password has a blank before or after it, or a second line")
	default:
		return admin.Secret{Password: secret}.Stored()
	}
}

const (
	// guestCheckEvery is how soon a change of guest's password is noticed.
	guestCheckEvery = 5 * time.Second
	// guestWarningEvery repeats the advice often enough to appear in the recent log.
	guestWarningEvery = time.Hour
)

// guestWatch tells whether guest has its first password. A proxy or a tunnel can make remote
// clients look local, even on a node that listens on loopback alone.
type guestWatch struct {
	// proven is another hash of that password, as an import from RabbitMQ brings one.
	proven atomic.Value
}

// hasFirstPassword reports whether guest still has its initial password. It never blocks.
func (g *guestWatch) hasFirstPassword(view *catalog.State) bool {
	user, exists := view.User(password.Guest)
	return exists && (user.Hash == password.GuestHash || g.proven.Load() == user.Hash)
}

// run checks each new hash, and logs the advice until ctx ends. It is a warning if other
// machines can reach the node.
func (g *guestWatch) run(ctx context.Context, c *cluster.Cluster, exposed bool, log hclog.Logger) {
	prover := password.NewProver()
	checked := password.GuestHash
	level := hclog.Info
	if exposed {
		level = hclog.Warn
	}
	var logged time.Time
	for running := true; running; running = wait.Sleep(ctx, guestCheckEvery) {
		if user, exists := c.View().User(password.Guest); exists && user.Hash != checked { // checking a password is expensive
			checked = user.Hash
			if prover.Proves(checked, []byte(password.Guest)) {
				g.proven.Store(checked)
			}
		}
		if g.hasFirstPassword(c.View()) && time.Since(logged) >= guestWarningEvery {
			logged = time.Now()
			log.Log(level, "the user guest still has its default password, and a proxy on this machine can let strangers use it: "+
				"give it another one (millrace user passwd guest) or delete it", "user", password.Guest)
		}
	}
}

func (n *Node) watchGuest(ctx context.Context) {
	n.guest.run(ctx, n.cluster, n.ports.Exposed(), n.log)
}
