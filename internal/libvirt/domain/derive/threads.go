package derive

// WithoutSCSIThreads returns a definition whose SCSI controllers use no I/O thread, and whether any did. A guest does not
// see the difference.
func WithoutSCSIThreads(definition []byte) (edited []byte, changed bool, _ error) {
	doc, err := read(definition)
	if err != nil {
		return nil, false, err
	}
	drivers := doc.FindElements("domain/devices/controller[@type='scsi']/driver[@iothread]")
	for _, driver := range drivers {
		driver.RemoveAttr("iothread")
	}
	edited, err = doc.WriteToBytes()
	return edited, len(drivers) > 0, err
}
