// Package remote answers: how does a command reach a node and log in?
package remote
