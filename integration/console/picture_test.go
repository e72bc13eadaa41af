package console

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire/amqp"
)

// TestPicture makes the picture of the README.
func TestPicture(t *testing.T) {
	path := os.Getenv("CONSOLE_PICTURE")
	if path == "" {
		t.Skip("run scripts/console-picture.sh")
	}
	b, c := startBrowser(t), harness.StartCluster(t, 3)
	conn := dial(t, c.Nodes[0], "shop")
	c.Nodes[0].Run(t, "super", "create", "orders", "--partitions", "3").Want(0)
	var partitions [3]*client.Publisher
	for i := range partitions {
		partitions[i] = publish(t, conn, fmt.Sprint("orders-", i), "")
	}
	const orders = 48_000
	for i := range orders {
		pub := partitions[i*i/11%len(partitions)]
		_, err := pub.Publish(order(i))
		harness.Must(t, err)
		if i > orders-200 {
			harness.Must(t, pub.Drain(t.Context())) // the orders in the picture get their own times
		}
	}
	addUser(t, c.Nodes[0], "ada", "administrator")
	harness.Must(t, c.Nodes[0].Call("PUT", "/api/v1/permissions/%2F/ada", admin.Patterns{Read: ".*", Write: ".*"}, nil))
	harness.Must(t, c.Nodes[0].Call("DELETE", "/api/v1/users/guest", nil, nil)) // as the console would advise
	b.do("connect", c.Nodes[0].HTTP)
	b.do("signIn", "ada", "ada")
	b.do("picture", path)
	shrink(t, path)
}

func order(i int) []byte {
	pick := func(words ...string) string { return words[i*i/7%len(words)] }
	properties := [][2]string{{"content_type", "application/json"}, {"region", pick("eu", "us", "eu", "eu", "asia")}}
	return amqp.AppendData(amqp.AppendProperties(nil, properties), fmt.Appendf(nil, `{"order":%d,"status":%q,"total":%d.%d0,"customer":{"name":%q,"city":%q}}`,
		100_000+i, pick("paid", "shipped", "paid"), 20+i*37%400, i%10,
		pick("Ada", "Bruno", "Chiara", "Dmitri", "Elif", "Femi", "Greta"), pick("Lisbon", "Oslo", "Turin", "Ghent")))
}

// shrink rewrites a PNG with its 256 most frequent colours, which takes a third of the bytes.
func shrink(t *testing.T, path string) {
	file, err := os.ReadFile(path)
	harness.Must(t, err)
	full, err := png.Decode(bytes.NewReader(file))
	harness.Must(t, err)
	uses, bounds := map[color.Color]int{}, full.Bounds()
	for i := range bounds.Dx() * bounds.Dy() {
		uses[full.At(i%bounds.Dx(), i/bounds.Dx())]++
	}
	palette := slices.SortedFunc(maps.Keys(uses), func(a, b color.Color) int { return cmp.Compare(uses[b], uses[a]) })
	small := image.NewPaletted(bounds, palette[:min(len(palette), 256)])
	draw.Draw(small, bounds, full, image.Point{}, draw.Src)
	var out bytes.Buffer
	harness.Must(t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, small))
	harness.Must(t, os.WriteFile(path, out.Bytes(), 0o644))
}
