package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// describeClientQuotas lists none, because Millrace has none of Kafka's quotas. kafka-configs asks for a user's quotas
// before it shows the user's SCRAM keys, and would fail without this call.
func (*handlers) describeClientQuotas(_ *kmsg.DescribeClientQuotasRequest, a *kmsg.DescribeClientQuotasResponse) {
	a.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // nil would be null, which Java takes only beside an error
}
