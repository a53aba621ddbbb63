package domain

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"html"
)

// The <stamp> element in the <metadata> of a running guest, which libvirt copies into each image of its memory.
const (
	StampNamespace = "urn:virtlvm:stamp:1" // the last part is the version of the format
	StampPrefix    = "virtlvm-stamp"
)

// StampXML returns the argument of virDomainSetMetadata for a guest with a live document.
func StampXML(live []byte, stamp string) (string, error) {
	grant, _, err := GrantOf(live)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(`<stamp id="%s" arrival="%s"/>`, html.EscapeString(stamp), html.EscapeString(grant.ID)), nil
}

// StampOf returns the stamp in a <domain> document, or "". A stamp from before the guest's latest migration does not
// count, because the destination may have a release that does not record saves.
func StampOf(doc []byte) (string, error) {
	if !bytes.Contains(doc, []byte(StampNamespace)) {
		return "", nil
	}
	var parsed struct {
		Metadata struct {
			Stamp struct {
				ID      string `xml:"id,attr"`
				Arrival string `xml:"arrival,attr"`
			} `xml:"urn:virtlvm:stamp:1 stamp"`
		} `xml:"metadata"`
	}
	if err := xml.Unmarshal(doc, &parsed); err != nil {
		return "", fmt.Errorf("cannot read the domain's metadata: %w", err)
	}
	grant, _, err := GrantOf(doc)
	if err != nil || grant.ID != parsed.Metadata.Stamp.Arrival {
		return "", err
	}
	return parsed.Metadata.Stamp.ID, nil
}
