// Package repair keeps a replica intact with the help of the other replicas.
//
// A Repairer fetches damaged segments from other nodes as soon as a log reports damage.
// A Comparer checks from time to time that each follower holds the same messages as its
// leader. Serve answers the requests of both. Finding damage and replacing a segment's
// file are the work of package segstore.
//
// Read first: Repairer.
package repair
