package whole

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestKafkaGroup_excusesOnlyAnAssignmentThatAFaultDelayed(t *testing.T) {
	for name, c := range map[string]struct {
		given, reported  time.Duration // from the end of the faults
		lasting, isRight bool
	}{
		"given during a fault":          {given: -time.Second, reported: 2 * time.Second, isRight: true},
		"given after the faults":        {given: time.Second, reported: 2 * time.Second},
		"reported after the recovery":   {given: -time.Second, reported: recoveryTime + time.Second},
		"with sessions that outlast it": {given: -time.Second, reported: 2 * time.Second, lasting: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &platform{log: &sharedLog{to: io.Discard}, events: &events{}}
				g := &kafkaGroup{app: &kafkaApp{platform: p}, lasting: c.lasting, activations: map[kafkaActivation]time.Time{}}
				newActivation := func() kafkaActivation {
					return kafkaActivation{member: &instance{life: t.Context()}, partition: kafkaPartition(0)}
				}
				healthy := time.Now()
				p.calm.began.Store(&healthy)
				g.begin(newActivation(), healthy.Add(time.Millisecond))
				time.Sleep(c.reported)
				g.begin(newActivation(), healthy.Add(c.given))
				if failure := p.failure.Load(); (failure == nil) != c.isRight {
					t.Errorf("an overlap is reported: %t", failure != nil)
				}
			})
		})
	}
}
