// Package assets holds the files that a browser loads for the console.
//
// The files are plain ES modules without a build step. They hold no secrets, so anybody may
// load them, even while the node waits for its cluster.
//
//	files/app.js     the frame: sign-in, navigation and the table of views
//	files/views      one module for each page
//	files/actions    the changes that users can make, with their guards and commands
//	files/lib        tables, charts, dialogs, addresses, requests and the search for messages
//	files/thirdparty libraries, which scripts/console-vendor.sh copies
package assets
