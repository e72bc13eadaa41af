// Package stopping does what a node owes the cluster before it stops.
//
// It waits until the other nodes can do without it, and then drains itself. It serves
// clients during both steps. The node does this itself, because a hook of systemd or
// Kubernetes would need an administrator's password.
//
// The metadata tells this drain from an operator's (catalog.MarkNode.ForStop). So the next
// run ends it, even after a crash or on a new disk, and never ends an operator's drain.
//
// Read first: Preparer. The decisions are in decide.go.
package stopping
