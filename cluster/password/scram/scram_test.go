package scram

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// The example of RFC 7677.
const (
	rfcFirst     = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO"
	rfcNonce     = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
	rfcChallenge = "r=rOprNGfwEbeRWgbNEkqO" + rfcNonce + ",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
	rfcProof     = ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
	rfcFinal     = "c=biws,r=rOprNGfwEbeRWgbNEkqO" + rfcNonce + rfcProof
	rfcSignature = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
)

func rfcKeys() Keys {
	k := Keys{Mechanism: SHA256, Rounds: 4096}
	k.Salt, _ = b64.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	salted, _ := k.salted([]byte("pencil"))
	return k.withSalted(salted)
}

func seed(n uint64) (random [SaltSeedBytes]byte) {
	rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(random[:])
	return random
}

// cheapKeys belong to no password.
func cheapKeys(m Mechanism, rounds int, salt []byte) Keys {
	return Keys{Mechanism: m, Rounds: rounds, Salt: salt}.withSalted(salt)
}

func TestExchange_followsTheRFC(t *testing.T) {
	keys := rfcKeys()
	e, err := Begin([]byte(rfcFirst))
	if err != nil || e.Name != "user" {
		t.Fatal(e, err)
	}
	if got := e.Challenge(keys, rfcNonce); string(got) != rfcChallenge {
		t.Errorf("the challenge is %s", got)
	}
	key, signature, err := e.Finish([]byte(rfcFinal))
	if err != nil || !keys.Accepts(key) || string(signature) != rfcSignature {
		t.Errorf("accepted: %v, signature %s, %v", keys.Accepts(key), signature, err)
	}
	if !keys.Matches([]byte("pencil")) || keys.Matches([]byte("pen")) || keys.Matches(key.Bytes) || keys.Accepts(ClientKey{SHA256, keys.StoredKey}) {
		t.Error("the keys match something other than their password")
	}
}

func TestBegin(t *testing.T) {
	for message, name := range map[string]string{
		"y,,n=ann,r=x":                "ann",
		"n,a=ann,n=ann,r=x":           "ann",
		"n,,n=a=2Cb=3D2C,r=x,other=1": "a,b=2C",
		"":                            "",
		"\x00ann\x00password":         "",
		"p=tls-unique,,n=ann,r=x":     "",
		"n,a=bob,n=ann,r=x":           "",
		"n,,m=must,n=ann,r=x":         "",
		"n,,n=,r=x":                   "",
		"n,,n=a=b,r=x":                "",
		"n,,n=ann,r=":                 "",
		"n,,n=ann,x":                  "",
		"n,,n=ann,r=x,tokenauth=true": "",
		"n,,n=ann,r=" + strings.Repeat("x", messageBytesMax): "",
	} {
		e, err := Begin([]byte(message))
		if name == "" && !errors.Is(err, ErrMalformed) {
			t.Errorf("%.40q: %v", message, err)
		} else if name != "" && (err != nil || e.Name != name) {
			t.Errorf("%q: %+v, %v", message, e, err)
		}
	}
}

func TestFinish(t *testing.T) {
	const client = "rOprNGfwEbeRWgbNEkqO"
	keys := rfcKeys()
	for message, want := range map[string]error{
		"c=biws,r=" + client + client + rfcNonce + rfcProof:        nil, // old librdkafka
		"c=biws,r=" + client + rfcNonce + ",x=1" + rfcProof:        nil,
		"c=biws,r=" + client + rfcProof:                            ErrMalformed,
		"c=biws,r=" + client + "another" + rfcProof:                ErrMalformed,
		"c=biws,r=other" + client + rfcNonce + rfcProof:            ErrMalformed,
		"c=eSws,r=" + client + rfcNonce + rfcProof:                 ErrMalformed,
		"c=biws" + rfcProof:                                        ErrMalformed,
		"c=biws,r=" + client + rfcNonce:                            ErrMalformed,
		"c=biws,r=" + client + rfcNonce + ",p=AAAA":                ErrMalformed,
		"c=biws,r=" + client + rfcNonce + rfcProof + ",x=unsigned": ErrMalformed,
	} {
		e, _ := Begin([]byte(rfcFirst))
		e.Challenge(keys, rfcNonce)
		// The proof is that of another message, so it must never be accepted.
		if key, _, err := e.Finish([]byte(message)); !errors.Is(err, want) || keys.Accepts(key) {
			t.Errorf("%s: %v, accepted: %v", message, err, keys.Accepts(key))
		}
	}
}

func FuzzExchange(f *testing.F) {
	f.Add(rfcFirst, rfcFinal)
	f.Add("y,a=a=2C,n=a=2C,r=x,e=1", "c=eSxhPWE9MkMs,r=xx"+rfcNonce+rfcProof)
	keys := rfcKeys()
	f.Fuzz(func(t *testing.T, first, final string) {
		e, err := Begin([]byte(first))
		if err != nil {
			return
		}
		e.Challenge(keys, rfcNonce)
		key, _, _ := e.Finish([]byte(final))
		isExample := first == rfcFirst && strings.NewReplacer("\r", "", "\n", "").Replace(final) == rfcFinal // base64 skips those
		if keys.Accepts(key) && !isExample {
			t.Error("a proof was accepted for other messages")
		}
	})
}

func TestFromSalted_refusesWhatNoClientCouldUse(t *testing.T) {
	salted := make([]byte, 32)
	if _, err := FromSalted(SHA256, RoundsMax, []byte("salt"), salted); err != nil {
		t.Error(err)
	}
	for name, c := range map[string]struct {
		m            Mechanism
		rounds, salt int
	}{
		"few rounds": {SHA256, RoundsMin - 1, 8}, "many rounds": {SHA256, RoundsMax + 1, 8}, "no salt": {SHA256, RoundsMin, 0},
		"a long salt": {SHA256, RoundsMin, saltBytesMax + 1}, "the other hash": {SHA512, RoundsMin, 8}, "no mechanism": {Numbered(3), RoundsMin, 8},
	} {
		if _, err := FromSalted(c.m, c.rounds, make([]byte, c.salt), salted); !errors.Is(err, ErrBadKeys) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCredentials_changesByKafkaClients(t *testing.T) {
	old256, old512 := cheapKeys(SHA256, RoundsMin, []byte("old")), cheapKeys(SHA512, RoundsMin, []byte("old"))
	new256 := cheapKeys(SHA256, RoundsMin, []byte("new"))
	of := func(hash string, keys ...Keys) Credentials { return Credentials{hash, keys} }
	for name, c := range map[string]struct {
		got, want   Credentials
		hasPassword bool
	}{
		"keys replace our password with all its keys": {of("ours", old256, old512).With(new256), of("", new256), true},
		"the other mechanism's keys stay behind":      {of("", old512, old256).With(new256), of("", new256, old512), true},
		"also after a deletion":                       {of(Locked, old512).With(new256), of("", new256, old512), true},
		"deleting the password locks it":              {of("", new256, old512).Without(SHA256), of(Locked, old512), false},
		"also if no keys are left":                    {of("", new256).Without(SHA256), of(Locked), false},
		"deleting the other keys leaves it":           {of("", new256, old512).Without(SHA512), of("", new256), true},
		"our password outlasts its keys":              {of("ours", old256).Without(SHA256), of("ours"), true},
	} {
		if c.got.Text() != c.want.Text() || Read(c.got.Text()).HasPassword() != c.hasPassword {
			t.Errorf("%s: got %s", name, c.got.Text())
		}
	}
}

func TestParse_refusesBadKeys(t *testing.T) {
	good := rfcKeys().Text()
	for _, text := range []string{
		good + " " + good, good + " more", good[:len(good)-4], "hash $SCRAM-", strings.Replace(good, "4096", "04096", 1),
		strings.Replace(good, "4096", "99999", 1), strings.Replace(good, "256", "512", 1), strings.Replace(good, "256", "1", 1),
	} {
		if c, err := Parse(text); !errors.Is(err, ErrBadKeys) || c.HasPassword() || !HasKeys(text) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(Locked + " " + rfcKeys().Text())
	f.Add(cheapKeys(SHA512, RoundsMax, []byte("salt")).Text() + " " + rfcKeys().Text())
	f.Add("a hash with spaces")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := Parse(text)
		if err != nil {
			return
		}
		if c.Text() != strings.TrimPrefix(text, " ") && c.Text() != text || HasKeys(text) != (len(c.Keys) > 0) {
			t.Fatalf("it is written as %q", c.Text())
		}
		for _, k := range c.Keys {
			if decoy := Decoy(nil, text, k.Mechanism, slices.Values([]Shape{k.Shape()})); decoy.Check() != nil || decoy.Rounds != k.Rounds {
				t.Fatalf("its decoy is %s", decoy.Text())
			}
		}
	})
}

func TestDecoy_looksLikeEveryToolsKeys(t *testing.T) {
	binary := seed(1)
	var inUse []Shape
	for _, k := range []Keys{
		NewKeys(SHA256, []byte("ours"), seed(2)),
		cheapKeys(SHA256, 8192, []byte("1c8xbr6wf0ylbvxzfm1e3lp2o7")), // kafka-configs
		cheapKeys(SHA256, RoundsMin, bytes.Repeat(binary[:16], 4)),    // librdkafka
		cheapKeys(SHA256, RoundsMin, []byte("9f86d081884c7d659a2feaa0c55ad015")),
	} {
		inUse = append(inUse, k.Shape())
	}
	const names = 400
	drawn := map[Shape]int{}
	changed := 0
	for i := range names {
		name := fmt.Sprint("user", i)
		decoy := Decoy([]byte("secret"), name, SHA256, slices.Values(inUse))
		drawn[decoy.Shape()]++
		if decoy.Text() != Decoy([]byte("secret"), name, SHA256, slices.Values(inUse[:3])).Text() {
			changed++
		}
		if bytes.Equal(decoy.Salt, Decoy([]byte("another"), name, SHA256, slices.Values(inUse)).Salt) {
			t.Fatal("a stranger can compute the salt")
		}
		if got := Decoy([]byte("secret"), name, SHA512, slices.Values(inUse)).Shape(); got != (Shape{Mechanism: SHA512, rounds: RoundsMin}) {
			t.Fatalf("without any keys of the mechanism, the shape is %v", got)
		}
	}
	for _, s := range inUse {
		if drawn[s] < names/8 || len(drawn) != len(inUse) {
			t.Fatalf("the shapes in use are %v, and those of the decoys %v", inUse, drawn)
		}
	}
	if changed != drawn[inUse[3]] {
		t.Errorf("a new shape has changed %d decoys, but only %d have it", changed, drawn[inUse[3]])
	}
}
