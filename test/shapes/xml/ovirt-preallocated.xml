<domain>
  <!-- oVirt, with a preallocated disk on an I/O thread and a storage QoS -->
  {{template "ovirt" .}}
  <os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none' error_policy='stop' io='native' iothread='1'/><source dev=''/>
      <target dev='vda' bus='virtio'/><iotune><total_bytes_sec>104857600</total_bytes_sec><total_iops_sec>2000</total_iops_sec></iotune>
      <serial>{{.UUID}}</serial><boot order='1'/><alias name='ua-disk1'/>
    </disk>
    {{template "ovirt-devices" "hdc"}}
  </devices>
</domain>
