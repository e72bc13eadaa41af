package mirror

import (
	"testing"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// The source's policies arrive here only after the mirrors have been created.
func TestStreamOf_hasTheSegmentSizeOfTheSourcesPolicy(t *testing.T) {
	t.Parallel()
	policy, err := catalog.Policy{PolicyName: catalog.PolicyName{Name: "p"}, ApplyTo: "all", Definition: `{"stream-max-segment-size-bytes":500000}`}.Compile()
	if err != nil {
		t.Fatal(err)
	}
	o := streamOf(&definitions.Queue{Resource: definitions.Resource{Name: "s"}}, sourcePolicies{list: catalog.Policies{policy}})
	if got := o.AsDeclared().SegmentSize(); got != 500_000 {
		t.Errorf("the segment size is %d", got)
	}
}
