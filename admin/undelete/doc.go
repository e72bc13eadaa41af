// Package undelete serves the HTTP calls that list, bring back and purge deleted streams.
//
// The catalog decides whether names and limits allow an undelete. This package also asks the
// nodes for their copies, so that it refuses a stream that could not elect a leader.
package undelete
