// Package kafka tests the Kafka port of real nodes, with franz-go's client and with single requests.
package kafka
