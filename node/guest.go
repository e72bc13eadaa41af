package node

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/password"
)

// guest is the name and the password of a new cluster's user. It may log in from loopback only.
const guest = "guest"

// guestWarningEvery repeats the warning often enough to appear in the recent log.
const guestWarningEvery = time.Hour

// watchGuest warns while guest has its default password on a node that other machines can
// reach. A proxy or a tunnel can make remote clients look local.
func (n *Node) watchGuest(ctx context.Context) {
	prover := password.NewProver()
	checked, isDefault := "", false
	for running := true; running; running = sleep(ctx, guestWarningEvery) {
		user, exists := n.cluster.View().User(guest)
		if exists && user.Hash != checked { // checking a password is expensive
			checked, isDefault = user.Hash, user.Hash == password.GuestHash || prover.Proves(user.Hash, []byte(guest))
		}
		if exists && isDefault {
			n.log.Warn("the user guest still has its first password, and this node can be reached from other machines: "+
				"give it another one (millrace user passwd guest) or delete it", "user", guest)
		}
	}
}
