package catalog

import "testing"

func TestKafkaConfigs_usesAppendTime(t *testing.T) {
	for _, c := range []struct {
		configs map[string]string
		want    bool
	}{
		{nil, false},
		{map[string]string{"message.timestamp.type": "CreateTime", "segment.note": "LogAppendTime"}, false},
		{map[string]string{"note": `"message.timestamp.type":"LogAppendTime"`}, false},
		{map[string]string{"message.timestamp.type": "LogAppendTime", "retention.ms": "1000"}, true},
		{map[string]string{"message.timestamp.type": "\tLogAppendTime "}, true},
	} {
		k, err := NewKafkaConfigs(c.configs)
		if err != nil || k.UsesAppendTime() != c.want {
			t.Errorf("%v: got %v, %v", c.configs, !c.want, err)
		}
		if refused := new(State).CheckAppendTime(KafkaConfigs{}, k) != nil; refused != c.want {
			t.Errorf("%v: a cluster that is not upgraded refuses it: %v", c.configs, refused)
		}
		if err := new(State).CheckAppendTime(k, k); err != nil {
			t.Errorf("%v: a topic that has it already is refused: %v", c.configs, err)
		}
	}
}
