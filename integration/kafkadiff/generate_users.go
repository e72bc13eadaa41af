package kafkadiff

import "github.com/twmb/franz-go/pkg/kmsg"

// manageUsers changes and describes the SCRAM keys of the program's own users.
func (g *generator) manageUsers() {
	const changes = 8
	user := func() string { return g.name(pick(g, "ann", "bob")) }
	mechanism := func() int8 { return mostly[int8](g, 8, pick[int8](g, 1, 2), 0, 3) }
	for range changes {
		q := &kmsg.AlterUserSCRAMCredentialsRequest{Version: g.version(kmsg.AlterUserSCRAMCredentials)}
		for range mostly(g, 4, 1, 0, 2) {
			name, m := mostly(g, 10, user(), ""), mechanism()
			if g.oneIn(3) {
				q.Deletions = append(q.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: name, Mechanism: m})
				continue
			}
			q.Upsertions = append(q.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				Name: name, Mechanism: m, Iterations: mostly[int32](g, 2, 4096, 4095, 16384, 16385, -1), Salt: []byte("salt"), SaltedPassword: make([]byte, 32*int(m)),
			})
		}
		g.add(q)
		g.add(&kmsg.DescribeUserSCRAMCredentialsRequest{
			Version: g.version(kmsg.DescribeUserSCRAMCredentials), Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user()}, {Name: user()}},
		})
	}
	for range calls[kmsg.DescribeClientQuotas].newest + 1 { // in each version, as kafka-configs asks
		g.add(&kmsg.DescribeClientQuotasRequest{
			Version: g.version(kmsg.DescribeClientQuotas), Strict: true,
			Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", MatchType: kmsg.QuotasMatchTypeExact, Match: new(user())}},
		})
	}
}
