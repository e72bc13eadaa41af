// Package super answers: how does an operator manage super streams?
//
// Its commands use the HTTP API. Package messages publishes to super streams and reads them.
package super
