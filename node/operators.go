package node

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/admin/management"
	"github.com/millrace/millrace/admin/undelete"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/node/stopping"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// methodAdmin carries an admin.PeerRequest as JSON. The response has the HTTP status and body.
const methodAdmin uint16 = groupAdmin<<8 + 1

// AdminParts returns the parts that the node's HTTP API works on.
func (n *Node) AdminParts() admin.Parts {
	return admin.Parts{
		Config: &n.config, Cluster: n.cluster, Broker: n.broker, Replicas: n.storage.localReplicas(), Network: adminNetwork{n.cluster, n.network},
		Logins: n.logins, Health: n.Health, Status: n.Status, Log: n.log.Named("admin"),
	}
}

// serveOperators opens the HTTP APIs. It doesn't wait for the streams' leaders.
func (n *Node) serveOperators(context.Context) error {
	server := admin.New(n.AdminParts())
	undelete.Extend(server, n.AdminParts(), n.storage.keeper.Load())
	n.tasks.run(console.New(server, n.AdminParts()).Run)
	n.http.management.Open(management.New(server, n.AdminParts()))
	n.http.main.Open(server.Handler())
	n.stopping = stopping.New(n.cluster, server.Peers, n.log)
	n.tasks.run(n.stopping.Resume)
	n.network.requests.handleBlocking(groupAdmin, func(ctx context.Context, _ protocol.NodeID, method uint16, body []byte) (uint16, []byte) {
		var r admin.PeerRequest
		if method != methodAdmin || json.Unmarshal(body, &r) != nil {
			return statusUnknown, nil
		}
		response := server.Peers.Serve(ctx, &r)
		return uint16(response.Status), response.Body
	})
	return nil
}

// adminNetwork implements admin.Network over the link.
type adminNetwork struct {
	cluster *cluster.Cluster
	network *network
}

func (a adminNetwork) Up(node protocol.NodeID) bool { return a.cluster.Up(node) }

func (a adminNetwork) Ask(ctx context.Context, node protocol.NodeID, r *admin.PeerRequest) (admin.PeerResponse, error) {
	body, _ := json.Marshal(r) // strings and bytes always encode
	answer, err := a.network.request(ctx, node, methodAdmin, body)
	if err == nil && (answer.Status >= link.StatusReserved || answer.Status == statusUnknown) {
		err = errors.New("it is starting, or runs an older version")
	}
	return admin.PeerResponse{Status: int(answer.Status), Body: answer.Body}, err
}
