package console

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// Two groups of three workers read six partitions. The console shows each group, and the super stream, as one object.
func TestGroups(t *testing.T) {
	t.Parallel()
	b, n := startBrowser(t), harness.Start(t)
	n.Run(t, "super", "create", "sales", "--partitions", "6", "--max-age", "7d").Want(0)
	for i := range 6 {
		n.Publish(t, fmt.Sprint("sales-", i), numbered(100)...)
	}
	for group, offset := range map[string]uint64{"billing": 49, "shipping": 99} {
		for worker := range 3 {
			conn := dial(t, n, fmt.Sprint(group, "-worker-", worker))
			for i := range 6 {
				partition := fmt.Sprint("sales-", i)
				subscribe(t, conn, partition, map[string]string{"name": group, "single-active-consumer": "true", "super-stream": "sales"})
				harness.Must(t, conn.StoreOffset(group, partition, offset))
			}
		}
	}
	b.do("connect", n.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("groupRows")
	for i := range 6 {
		n.Publish(t, fmt.Sprint("sales-", i), numbered(10)...)
	}
	b.do("wholeSuperStream")
	b.do("growth")
}
