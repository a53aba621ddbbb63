package domainedit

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
		if len(driver.Attr) == 0 { // libvirt takes a controller without a <driver> for other hardware, and drops an empty one
			driver.CreateAttr("ioeventfd", "on") // QEMU's default
		}
	}
	edited, err = doc.WriteToBytes()
	return edited, len(drivers) > 0, err
}
