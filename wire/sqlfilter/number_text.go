package sqlfilter

import "strconv"

// This file reads text as a number. Kafka's headers have no types, so without it `total > 100` would skip every
// record of a Kafka producer.

const (
	// Together these two bounds keep a number finite, so that strconv never fails.
	numberBytesMax    = 64
	exponentDigitsMax = 2
	// exactDigitsMax is the length of the largest ulong.
	exactDigitsMax = 20
)

// besideNumber converts text if the other value is a number. Two texts stay as they are.
func besideNumber(a, b value) (value, value) {
	switch {
	case a.kind == kindBytes && b.isNumber():
		a = a.asNumber()
	case b.kind == kindBytes && a.isNumber():
		b = b.asNumber()
	}
	return a, b
}

// asNumber converts text such as -12, 3.50 or 1.0E7, and returns any other value as it is.
func (v value) asNumber() value {
	if v.kind != kindBytes || len(v.bytes) > numberBytesMax {
		return v
	}
	text := string(v.bytes)
	whole, rest := cutDigits(cutSign(text))
	if whole == "" || !isFractionAndExponent(rest) {
		return v
	}
	fitsUlong := len(whole) < exactDigitsMax || len(whole) == exactDigitsMax && whole <= "18446744073709551615"
	if rest == "" && fitsUlong {
		magnitude, _ := strconv.ParseUint(whole, 10, 64)
		return integerValue(magnitude, text[0] == '-')
	}
	f, _ := strconv.ParseFloat(text, 64)
	return floatValue(f)
}

// isFractionAndExponent checks what follows a number's whole part. Both are optional.
func isFractionAndExponent(text string) bool {
	if text != "" && text[0] == '.' {
		fraction, rest := cutDigits(text[1:])
		if fraction == "" {
			return false
		}
		text = rest
	}
	if text == "" {
		return true
	}
	exponent, rest := cutDigits(cutSign(text[1:]))
	isMarked := text[0] == 'e' || text[0] == 'E'
	return isMarked && exponent != "" && len(exponent) <= exponentDigitsMax && rest == ""
}

func cutSign(text string) string {
	if text != "" && (text[0] == '-' || text[0] == '+') {
		return text[1:]
	}
	return text
}

func cutDigits(text string) (digits, rest string) {
	end := 0
	for end < len(text) && text[end] >= '0' && text[end] <= '9' {
		end++
	}
	return text[:end], text[end:]
}
