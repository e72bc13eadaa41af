package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestPlanConfigs_copiedCompression(t *testing.T) {
	set := func(name, value string) []configEdit {
		return []configEdit{{name: name, op: kmsg.IncrementalAlterConfigOpSet, value: &value}}
	}
	remove := []configEdit{{name: catalog.KeyCompression, op: kmsg.IncrementalAlterConfigOpDelete}}
	for name, row := range map[string]struct {
		own, copied    string
		edits          configEdits
		proposes, ends bool
	}{
		"the own value is set":    {"producer", "uncompressed", configEdits{edits: set(catalog.KeyCompression, "producer")}, true, true},
		"all are replaced":        {"uncompressed", "producer", configEdits{true, set(catalog.KeyCompression, "uncompressed")}, true, true},
		"nothing is copied":       {"producer", "", configEdits{edits: set(catalog.KeyCompression, "producer")}, false, false},
		"the default is deleted":  {"", "producer", configEdits{edits: remove}, false, false},
		"another config is set":   {"", "producer", configEdits{edits: set("retention.ms", "1000")}, true, false},
		"all are replaced by one": {"", "producer", configEdits{true, set("retention.ms", "1000")}, true, false},
	} {
		s := &catalog.Stream{Arguments: catalog.Arguments{Compression: row.own}, DefaultCompression: row.copied}
		changes, err := planConfigs(catalog.New(), []*catalog.Stream{s}, row.edits)
		if err != nil || (changes != nil) != row.proposes || row.proposes && changes[0].EndsDefaultCompression != row.ends {
			t.Errorf("%s: %+v, %v", name, changes, err)
		}
	}
}
