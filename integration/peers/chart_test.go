package peers

import (
	"fmt"
	"html"
	"math"
	"strings"
)

const (
	ourColour  = "#1f6fb2"
	peerColour = "#c8651b"
)

// A drawing is an SVG picture of the page's width.
type drawing struct{ strings.Builder }

func newDrawing(height int) *drawing {
	d := new(drawing)
	fmt.Fprintf(d, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 920 %d" font-family="sans-serif" font-size="13" fill="#1f2328">`+"\n", height)
	d.WriteString(`<rect width="100%" height="100%" fill="#fff"/>` + "\n")
	return d
}

func (d *drawing) text(x float64, y int, anchor, content string) {
	fmt.Fprintf(d, `<text x="%.0f" y="%d" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(content))
}

func (d *drawing) finish() string { return d.String() + "</svg>\n" }

// A bar says how many times better than a peer Millrace is. Below 1, the peer is ahead.
type bar struct {
	work, peer string // work is empty for a row's further peers
	advantage  float64
}

// chart draws the bars on a logarithmic scale, so that a loss is as long as a win of the same factor.
func chart(bars []bar) string {
	const (
		top, lineHeight     = 44, 24
		peerRight           = 560
		plotLeft, plotWidth = 625, 235
	)
	low, high := -1.0, 1.0
	for _, b := range bars {
		low = min(low, math.Log2(b.advantage))
		high = max(high, math.Log2(b.advantage))
	}
	x := func(advantage float64) float64 { return plotLeft + plotWidth*(math.Log2(advantage)-low)/(high-low) }
	bottom := top + lineHeight*len(bars)
	svg := newDrawing(bottom + 8)
	svg.text(x(1)-10, 26, "end", "← peer ahead")
	svg.text(x(1)+10, 26, "start", "Millrace ahead →")
	for i, b := range bars {
		y := top + lineHeight*i
		end := x(b.advantage)
		svg.text(12, y+13, "start", b.work)
		svg.text(peerRight, y+13, "end", b.peer)
		colour := ourColour
		if b.advantage < 1 {
			colour = peerColour
			svg.text(end-6, y+13, "end", number(1/b.advantage)+" ×")
		} else {
			svg.text(end+6, y+13, "start", number(b.advantage)+" ×")
		}
		fmt.Fprintf(svg, `<rect x="%.1f" y="%d" width="%.1f" height="16" fill="%s"/>`+"\n", min(end, x(1)), y, math.Abs(end-x(1)), colour)
	}
	fmt.Fprintf(svg, `<path d="M%.1f 12V%d" stroke="#1f2328"/>`+"\n", x(1), bottom)
	return svg.finish()
}
