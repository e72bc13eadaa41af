// Command millrace is the server, the operator's command line, the benchmarks and the offline file
// inspector in one binary.
//
// Start reading at package cli, which defines the commands. Package node runs the server.
package main

import (
	"os"

	_ "golang.org/x/crypto/x509roots/fallback" // public CAs for the container image, which has no CA file

	"github.com/millrace/millrace/cmd/millrace/cli"
)

func main() { os.Exit(cli.Main(os.Args[1:])) }
