package domain

import (
	"bytes"
	"encoding/xml"

	"virtlvm/internal/base/memo"
)

// HasAgent reports whether libvirt's status file shows a connected guest agent.
func HasAgent(doc []byte) bool {
	// Most guests have none, and a search costs a hundredth of the parsing.
	if !bytes.Contains(doc, []byte(`'connected'`)) && !bytes.Contains(doc, []byte(`"connected"`)) {
		return false
	}
	//nolint:errcheck // the function returns none
	isConnected, _ := parsedAgents.Parse(doc, func(doc []byte) (bool, error) { return findAgent(doc), nil })
	return isConnected
}

var parsedAgents memo.Cache[bool]

func findAgent(doc []byte) bool {
	dec := xml.NewDecoder(bytes.NewReader(doc))
	for {
		token, err := dec.Token()
		if err != nil {
			return false
		}
		e, ok := token.(xml.StartElement)
		if !ok || e.Name.Local != "target" {
			continue
		}
		attrs := map[string]string{}
		for _, a := range e.Attr {
			attrs[a.Name.Local] = a.Value
		}
		if attrs["name"] == "org.qemu.guest_agent.0" && attrs["state"] == "connected" {
			return true
		}
	}
}
