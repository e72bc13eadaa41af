// Package super has the commands for super streams.
//
// Its commands use the HTTP API. Package messages publishes to super streams and reads them.
package super
