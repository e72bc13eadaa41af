// Package console tests the web console against real nodes.
//
// The tests of sessions, rights and messages use plain HTTP and always run. The others drive
// Chromium and run with CONSOLE=1. Go starts and breaks the nodes, and asks the scripts in
// testdata to look at the pages. docs/console.md lists the commands.
package console
