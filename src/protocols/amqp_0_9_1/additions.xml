<?xml version="1.0"?>
<!--
  What AMQP 0-9-1 clients rely on and the XML of the amqp-specs package lacks, in that XML's own form. `cargo xtask
  codegen` reads both and puts these behind what a class of the same name has already; it refuses a name that
  is there twice, so that an entry leaves this file when the package gains it.

  connection.blocked and connection.unblocked: RabbitMQ's extension "blocked connection notifications".
  connection.update-secret: RabbitMQ's extension for credentials that expire.
  no-route: the reply code of basic.return for an unroutable message, in the prose of AMQP 0-9-1 only.
  access: gone in 0-9-1, yet requested by old clients; fields as in the package's AMQP 0-8 XML.
-->
<amqp major="0" minor="9" revision="1">
  <constant name="no-route" value="312" class="soft-error"/>
  <class name="connection" handler="connection" index="10">
    <method name="blocked" index="60">
      <chassis name="client" implement="MAY"/>
      <field name="reason" domain="shortstr"/>
    </method>
    <method name="unblocked" index="61">
      <chassis name="client" implement="MAY"/>
    </method>
    <method name="update-secret" synchronous="1" index="70">
      <chassis name="server" implement="MAY"/>
      <response name="update-secret-ok"/>
      <field name="new-secret" domain="longstr"/>
      <field name="reason" domain="shortstr"/>
    </method>
    <method name="update-secret-ok" synchronous="1" index="71">
      <chassis name="client" implement="MAY"/>
    </method>
  </class>
  <class name="access" handler="channel" index="30">
    <chassis name="server" implement="MAY"/>
    <method name="request" synchronous="1" index="10">
      <chassis name="server" implement="MAY"/>
      <response name="request-ok"/>
      <field name="realm" domain="shortstr"/>
      <field name="exclusive" domain="bit"/>
      <field name="passive" domain="bit"/>
      <field name="active" domain="bit"/>
      <field name="write" domain="bit"/>
      <field name="read" domain="bit"/>
    </method>
    <method name="request-ok" synchronous="1" index="11">
      <chassis name="client" implement="MAY"/>
      <field name="ticket" domain="short"/>
    </method>
  </class>
</amqp>
