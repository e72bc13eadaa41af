// Package cleaning tests one log's cleaner against the checks of package tables: in examples, in random histories, and in
// every state that a power loss can leave during a round.
package cleaning
