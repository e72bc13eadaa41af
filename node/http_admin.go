package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/admin/management"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// These methods carry an admin.PeerRequest. The response has the HTTP status and body.
const (
	methodAdmin     uint16 = groupAdmin<<8 + 1 // as JSON
	methodAdminBulk uint16 = groupAdmin<<8 + 2 // as a line of JSON, followed by the body
)

func encodeAdmin(r admin.PeerRequest) (method uint16, encoded []byte) {
	if !r.Bulk {
		encoded, _ = json.Marshal(r) // strings and bytes always encode
		return methodAdmin, encoded
	}
	body := r.Body
	r.Body = nil
	line, _ := json.Marshal(r)
	return methodAdminBulk, slices.Concat(line, []byte{'\n'}, body)
}

func decodeAdmin(method uint16, encoded []byte) (_ *admin.PeerRequest, ok bool) {
	r := &admin.PeerRequest{}
	if method == methodAdminBulk {
		encoded, r.Body, ok = bytes.Cut(encoded, []byte{'\n'})
	}
	return r, (ok || method == methodAdmin) && json.Unmarshal(encoded, r) == nil
}

// AdminParts returns the parts that the node's HTTP API works on.
func (n *Node) AdminParts() admin.Parts {
	replicas := n.storage.localReplicas()
	replicas.View = n.cluster.View
	return admin.Parts{
		Config: &n.config, Cluster: n.cluster, Broker: n.broker, StreamPort: n.streamPort, Replicas: replicas, Network: adminNetwork{n.cluster, n.network},
		Logins: n.logins, Health: n.Health, Status: n.Status, Log: n.log.Named("admin"),
	}
}

// serveOperators opens the HTTP APIs. It doesn't wait for the streams' leaders.
func (n *Node) serveOperators(context.Context) error {
	server := admin.New(n.AdminParts())
	n.http.api = server
	admin.ServeDeleted(server, n.AdminParts(), n.storage.keeper.Load())
	web := console.New(server, n.AdminParts())
	backup.Extend(server, n.AdminParts())
	mirrors := mirror.New(server, n.AdminParts(), n.network.sockets.DialContext)
	saver := bucket.New(server, n.AdminParts(), n.objects, n.storage.history, n.limits.bucket)
	withFeeds := n.AdminParts()
	withFeeds.SourceStreams = mirrors.SourceStreams
	managementAPI, measureRates := management.New(server, withFeeds)

	// Each part above adds routes, and the tasks call them. So no task starts before the last route is added.
	n.tasks.run(web.Run)
	n.startup.mirrors.Store(mirrors)
	n.tasks.run(mirrors.Run)
	n.startup.bucket.Store(saver)
	n.tasks.run(saver.Run)
	if saver.Tiered() {
		n.storage.tiered.Store(saver)
		n.tasks.run(n.storage.evictWhileFull)
	}
	n.tasks.run(measureRates)
	n.http.management.Open(managementAPI)
	n.http.main.Open(server.Handler())
	n.tasks.run(func(ctx context.Context) { n.storage.poller.Run(ctx, server) })
	n.tasks.run(func(ctx context.Context) { server.Publishers.Enforce(ctx, n.memory.publisherBudget) })
	n.inspector.open(server.Streams)
	n.stopping = newStopPreparer(n.cluster, server.Peers, n.log)
	n.tasks.run(n.stopping.Resume)
	n.tasks.run(func(ctx context.Context) { serveResets(ctx, n.config.DataDir, n.cluster, n.log) })
	n.network.requests.handleBlocking(groupAdmin, func(ctx context.Context, _ protocol.NodeID, method uint16, body []byte) (uint16, []byte) {
		r, ok := decodeAdmin(method, body)
		if !ok {
			return statusUnknown, nil
		}
		response := server.Peers.Serve(ctx, r)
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
	method, body := encodeAdmin(*r)
	answer, err := a.network.request(ctx, node, method, body)
	if err == nil && (answer.Status >= link.StatusReserved || answer.Status == statusUnknown) {
		err = errors.New("it is starting")
	}
	return admin.PeerResponse{Status: int(answer.Status), Body: answer.Body}, err
}
