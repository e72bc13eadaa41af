package admin

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestPartitionedCall_boundsARead(t *testing.T) {
	route := NewRoute("GET", "/{stream}", Tenant, func(*Request) (any, error) { return strings.Repeat("x", partitionResultsBytesMax/2), nil })
	c := partitionedCall{peers: &Peers{}, route: &route, request: &Request{Request: httptest.NewRequestWithContext(t.Context(), "GET", "/all", nil)}}
	for _, want := range []error{nil, catalog.ErrLimit} {
		c.partitions = append(c.partitions, &catalog.Stream{Name: "p"})
		if _, err := c.inAll(false); !errors.Is(err, want) {
			t.Errorf("%d partitions: %v", len(c.partitions), err)
		}
	}
}
