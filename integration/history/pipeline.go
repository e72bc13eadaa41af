package history

import "time"

// Order identifies an order of the pipeline, and its invoice.
type Order struct {
	Publisher string `json:"publisher,omitempty"`
	// Created is the wall-clock time in nanoseconds, taken before the order is sent.
	Created int64  `json:"created,omitempty"`
	Region  string `json:"region,omitempty"`
}

// StepKind names an event of the pipeline.
type StepKind string

// The kinds of steps, with the fields of Step that each one uses.
const (
	// Confirmed: the Program has the broker's confirm for the Order.
	Confirmed StepKind = "confirmed"
	// Subscribed: the sink Program wants the orders from the time Created on, of one Region or of all.
	Subscribed StepKind = "subscribed"
	// Received: the sink Program has processed the invoice of the Order, which came from the partition Stream.
	Received StepKind = "received"
	// Located: the Order was at Offset of Stream just before a disaster.
	Located StepKind = "located"
	// Shortened: a restore, recovery or promotion has printed that Stream ends before Offset.
	Shortened StepKind = "shortened"
	// Expired: the metric counts Count messages that the sink Program has missed. Without a Program,
	// the workers have missed them.
	Expired StepKind = "expired"
	// Ended: the Program has exited by itself, with the Error.
	Ended StepKind = "ended"
)

// Step is an event of the pipeline.
type Step struct {
	Kind    StepKind      `json:"kind"`
	At      time.Duration `json:"at"`
	Program string        `json:"program,omitempty"`
	Order
	Stream string `json:"stream,omitempty"`
	Offset uint64 `json:"offset,omitempty"`
	Count  int    `json:"count,omitempty"`
	Error  string `json:"error,omitempty"`
}
