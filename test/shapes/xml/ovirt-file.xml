<domain>
  <!-- oVirt, with a snapshot on a file storage domain. QEMU's user owns the files, and libvirt must not relabel them. -->
  {{template "ovirt" .}}
  <os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' cache='none' error_policy='stop' io='threads'/>
      <source file=''><seclabel model='dac' relabel='no'/></source>
      <target dev='sda' bus='scsi'/><serial>{{.UUID}}</serial><boot order='1'/><alias name='ua-disk1'/>
    </disk>
    <controller type='scsi' index='0' model='virtio-scsi'><alias name='ua-scsi'/></controller>
    {{template "ovirt-devices" "hdc"}}
  </devices>
</domain>
