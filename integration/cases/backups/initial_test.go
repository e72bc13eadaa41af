//go:build cases

package backups

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

func TestInitialOffset_survivesAKillAnUndeleteAndAnExport(t *testing.T) {
	t.Parallel()
	const highest = uint64(1<<62 - 1)
	o := operator{t, harness.Start(t)}
	create := func(stream string, offset uint64) wire.ResponseCode {
		if err := o.connect().Create(t.Context(), stream, map[string]string{"stream-initial-offset": fmt.Sprint(offset)}); err != nil {
			return client.Code(err)
		}
		return wire.CodeOK
	}
	want := func(stream string, messages uint64) {
		t.Helper()
		if messages > 0 {
			same(t, "V1: the first offset of "+stream, o.consume(stream, highest+messages, nil)[0].offset, highest)
		}
		s := o.describe(stream)
		same(t, "V1: "+stream, []any{s.FirstOffset, s.NextOffset, s.Messages, s.Arguments["stream-initial-offset"]}, []any{highest, highest + messages, messages, highest})
	}
	o.run("stream create plain")
	same(t, "codes", []wire.ResponseCode{create("s", highest+1), create("s", highest), create("s", highest), create("s", 7), create("plain", 7)},
		[]wire.ResponseCode{wire.CodePreconditionFailed, wire.CodeOK, wire.CodeStreamAlreadyExists, wire.CodePreconditionFailed, wire.CodeStreamAlreadyExists})
	want("s", 0)
	o.run("consume s --offset first --stream", o.Stream)
	o.fill("s", 3, 20)
	o.Kill()
	o.Restart()
	want("s", 4)
	o.run("stream delete s --yes")
	o.run("stream undelete s")
	want("s", 4)
	file := filepath.Join(t.TempDir(), "s")
	o.run("stream export s", file)
	o.run("stream import", file, "copy")
	want("copy", 4)

	o.run("super create parts --partitions 2 --initial-offset", fmt.Sprint(highest))
	want("parts-1", 0)
	o.Request("GET", o.Management+"/api/queues/%2F/s", nil).Want(t, 200, fmt.Sprint(`"x-stream-initial-offset":`, highest))
}
