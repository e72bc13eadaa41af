package peers

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// A bar says how many times better than a peer Millrace is. Below 1, the peer is ahead.
type bar struct {
	work, peer string // work is empty for a row's further peers
	advantage  float64
}

// chart draws the bars on a logarithmic scale, so that a loss is as long as a win of the same factor.
func chart(bars []bar) string {
	const (
		width, top, lineHeight = 920, 44, 24
		peerRight              = 560
		plotLeft, plotWidth    = 625, 235
	)
	low, high := -1.0, 1.0
	for _, b := range bars {
		low = min(low, math.Log2(b.advantage))
		high = max(high, math.Log2(b.advantage))
	}
	x := func(advantage float64) float64 { return plotLeft + plotWidth*(math.Log2(advantage)-low)/(high-low) }
	var svg strings.Builder
	text := func(x float64, y int, anchor, content string) {
		fmt.Fprintf(&svg, `<text x="%.0f" y="%d" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(content))
	}
	bottom := top + lineHeight*len(bars)
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="13" fill="#1f2328">`+"\n", width, bottom+8)
	svg.WriteString(`<rect width="100%" height="100%" fill="#fff"/>` + "\n")
	text(x(1)-10, 26, "end", "← peer ahead")
	text(x(1)+10, 26, "start", "Millrace ahead →")
	for i, b := range bars {
		y := top + lineHeight*i
		end := x(b.advantage)
		text(12, y+13, "start", b.work)
		text(peerRight, y+13, "end", b.peer)
		colour := "#1f6fb2"
		if b.advantage < 1 {
			colour = "#c8651b"
			text(end-6, y+13, "end", number(1/b.advantage)+" ×")
		} else {
			text(end+6, y+13, "start", number(b.advantage)+" ×")
		}
		fmt.Fprintf(&svg, `<rect x="%.1f" y="%d" width="%.1f" height="16" fill="%s"/>`+"\n", min(end, x(1)), y, math.Abs(end-x(1)), colour)
	}
	fmt.Fprintf(&svg, `<path d="M%.1f 12V%d" stroke="#1f2328"/>`+"\n</svg>\n", x(1), bottom)
	return svg.String()
}
