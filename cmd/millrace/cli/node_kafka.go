package cli

import "github.com/millrace/millrace/admin"

func hasKafkaPort(m admin.Member) bool { return kafkaAddresses(m) != "" }

// kafkaAddresses lists what a node advertises to Kafka's clients.
func kafkaAddresses(m admin.Member) string {
	plain := m.Addresses[plainPort.kafkaKey]
	secure := m.Addresses[securePort.kafkaKey]
	switch {
	case secure == "":
		return plain
	case plain == "":
		return secure + " (TLS)"
	}
	return plain + ", " + secure + " (TLS)"
}
