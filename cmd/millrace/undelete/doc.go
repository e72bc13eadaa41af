// Package undelete answers: how does an operator list, bring back and purge deleted streams
// on the command line? Its commands belong to the groups "stream" and "super".
package undelete
