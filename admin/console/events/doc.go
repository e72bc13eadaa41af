// Package events records what has happened on this node recently.
//
// It keeps the latest changes by operators, elections and alarms in memory. It is no audit
// trail: a restart empties it. The node's log has the lasting record.
package events
