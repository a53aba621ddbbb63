package domainedit

// WithPersistentTPM returns a domain whose emulated TPM keeps its state when libvirt removes the domain, as it does with a
// transient one that stops.
func WithPersistentTPM(definition []byte) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	for _, backend := range doc.Root().FindElements("devices/tpm/backend[@type='emulator']") {
		backend.CreateAttr("persistent_state", "yes")
	}
	return doc.WriteToBytes()
}
