// Package remote lets a command reach a node and log in.
//
// API calls the HTTP API, and StreamPort configures a stream protocol client. Both declare their
// own flags and accept several addresses. API never resends a change that a node may have received.
package remote
