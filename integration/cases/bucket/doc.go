// Package bucket tests the continuous backup with real nodes, and with stores on loopback.
package bucket
