// Package history keeps the averages of a figure over the last minutes, hour and day.
//
// A Series averages samples over steps that grow with the span, so its size is bounded.
// Steps start at multiples of their length, so the series of different nodes line up.
package history
