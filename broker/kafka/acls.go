package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// The calls for ACLs answer as a broker without an authorizer does. MirrorMaker tolerates only that code.

var errACLs = refuse(securityDisabled, "Millrace has no ACLs: an administrator manages access with millrace permission")

func (*handlers) describeACLs(_ *kmsg.DescribeACLsRequest, a *kmsg.DescribeACLsResponse) {
	a.ErrorCode = securityDisabled
	a.ErrorMessage = messageOf(errACLs)
}

func (*handlers) createACLs(q *kmsg.CreateACLsRequest, a *kmsg.CreateACLsResponse) {
	message := messageOf(errACLs)
	for range q.Creations {
		a.Results = append(a.Results, kmsg.CreateACLsResponseResult{ErrorCode: securityDisabled, ErrorMessage: message})
	}
}

func (*handlers) deleteACLs(q *kmsg.DeleteACLsRequest, a *kmsg.DeleteACLsResponse) {
	message := messageOf(errACLs)
	for range q.Filters {
		a.Results = append(a.Results, kmsg.DeleteACLsResponseResult{ErrorCode: securityDisabled, ErrorMessage: message})
	}
}
