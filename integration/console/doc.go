// Package console tests the web console against real nodes.
//
// The tests of sessions, rights and messages use plain HTTP and always run. The others drive
// Chromium and run with CONSOLE=1. Go starts and breaks the nodes, and asks the scripts in
// testdata to look at the pages.
//
//	CONSOLE=1 go test ./integration/console                                            # pages, axe, actions and health
//	CONSOLE=1 CONSOLE_SHOTS=$PWD/build/shots go test ./integration/console -run Pages  # also saves screenshots
//	make long STEP=console-deployed                                                    # behind nginx, with Java's consumers
//	make bench OF=console                                                              # times each page
//	scripts/console-picture.sh                                                         # makes docs/console.png
//
// These tests need Node.js, and install Playwright, axe, ESLint and TypeScript with npm. They use chromium from the
// path, or the program that CHROMIUM names. If it is missing and they run as root, they install
// Debian's package.
package console
