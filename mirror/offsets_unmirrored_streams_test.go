package mirror

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestInventory_limitsTheWatermarkWhileAStreamHasNoMirror(t *testing.T) {
	view, _ := standby(t)
	var v inventory
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	list := func(second int64, names ...string) {
		o := &sourceListing{}
		for _, name := range names {
			o.streams = append(o.streams, listedStream{Stream: catalog.Stream{VHost: "/", Name: name}})
		}
		v.beginListing(at(second))(o)
	}
	want := func(when string, second int64, limit watermark) {
		t.Helper()
		if got := v.limit(view, at(second)); got != limit {
			t.Errorf("%s: the limit is %v, want %v", when, got, limit)
		}
	}
	v.announce("100", at(1))
	list(2, "s")
	v.announce("100", at(10))
	v.announce("no number", at(11))
	want("all are mirrored", 11, watermark{at: at(11)})
	v.announce("200", at(12))
	v.announce("100", at(13)) // from a node that lags
	want("announced", 14, watermark{at: at(10)})
	v.beginListing(at(14))(nil)
	want("the listing has failed", 15, watermark{at: at(10)})
	list(20, "s", "new")
	want("listed", 21, watermark{at: at(10)})
	list(200, "s", "new")
	want("it gets no mirror", 200, watermark{at: at(200), partial: true})
	list(300, "s")
	want("deleted", 300, watermark{at: at(300)})
}

func TestInventory_countsAnOrdinaryStreamAsUnmirrored(t *testing.T) {
	v := inventory{streams: map[qualifiedName]inventoryEntry{{"/", "orders"}: {}}}
	if !v.limit(auditedCluster(t), time.Now()).partial {
		t.Error("the watermark claims to cover a stream that is no longer copied")
	}
}
