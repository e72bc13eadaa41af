<clickhouse>
  <kafka>
    <security_protocol>sasl_plaintext</security_protocol>
    <sasl_mechanism>PLAIN</sasl_mechanism>
    <sasl_username from_env="LOGIN"/>
    <sasl_password from_env="PASSWORD"/>
  </kafka>
  <logger>
    <level>warning</level>
    <console>true</console>
  </logger>
  <send_crash_reports>
    <enabled>false</enabled>
  </send_crash_reports>
</clickhouse>
