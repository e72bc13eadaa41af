# Failures, and all alerts that they fire. `promtool test rules` reads this file.
rule_files: [rules.yaml]
tests:
  - name: one dead node fires one alert, and leaves another cluster's alerts alone
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", cluster="x", instance="a"}', values: 1x30}
      - {series: 'up{job="millrace", cluster="x", instance="c"}', values: 1 0x30}
      - {series: 'up{job="millrace-streams", cluster="x", instance="c"}', values: 1 0x30}
      - {series: 'millrace_member_up{cluster="x", instance="a", node="c"}', values: 1 0x30}
      - {series: 'millrace_member_up{cluster="x", instance="b", node="c"}', values: 1 0x30}
      - {series: 'millrace_streams_under_replicated{cluster="x", instance="a"}', values: 0 4x30}
      - {series: 'millrace_stream_replica_behind_chunks{cluster="x", instance="a", stream="s", node="c"}', values: 0+5x30}
      - {series: 'up{job="millrace", cluster="y", instance="e"}', values: 0x30}
      - {series: 'millrace_member_up{cluster="y", instance="d", node="c"}', values: 1x30}
      - {series: 'millrace_streams_under_replicated{cluster="y", instance="d"}', values: 1x30}
      - {series: 'millrace_stream_replica_behind_chunks{cluster="y", instance="d", stream="s", node="c"}', values: 0+5x30}
    promql_expr_test:
      - expr: &firing count by (alertname, cluster, node, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MillraceNodeDown", cluster="x", node="c"}', value: 1}
          - {labels: '{alertname="MillraceScrapeFailed", cluster="y", instance="e"}', value: 1}
          - {labels: '{alertname="MillraceUnderReplicated", cluster="y"}', value: 1}
          - {labels: '{alertname="MillraceReplicaStalled", cluster="y", node="c"}', value: 1}

  - name: a stored offset is briefly beyond the end
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="offset_ahead"}', values: 0 1 0x8}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="MillraceOffsetAhead"}', value: 1}

  - name: a publisher's resend is overtaken
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="ids_out_of_order"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MillracePublishingIDsOutOfOrder"}', value: 1}

  - name: a new name evicts the offset of a stopped consumer
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="offset_evicted"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MillraceOffsetEvicted"}', value: 1}

  - name: a node founds a second cluster
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="cluster_split"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MillraceClusterSplit"}', value: 1}

  - name: a publisher resends once, and later reuses its ids
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x20}
      - {series: 'millrace_stream_duplicates_total{instance="a", vhost="/", stream="s"}', values: 0 50x9 60+10x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="MillraceDuplicatesPersist"}', value: 1}

  - name: a running client has lost a permission
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="permission_missing"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MillracePermissionMissing"}', value: 1}

  - name: a filter lacks its quotes
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="filter_mistaken"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="MillraceFilterMistaken"}', value: 1}

  - name: Kafka clients run, but read nothing
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="stalled_in_gap"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="topic_invalid"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="kafka_group_refused"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="MillraceKafkaConsumerStuck"}', value: 3}

  - name: a Kafka client lacks the tag for its changes
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x40}
      - {series: 'millrace_problems{instance="a", kind="kafka_alter_refused"}', values: 1x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 16m
        exp_samples: []
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="MillraceKafkaChangeRefused"}', value: 1}

  - name: replaced values outlast their deadline
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="compaction_overdue"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MillraceCompactionOverdue"}', value: 1}

  - name: a policy misses a topic
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="policy_misses_topic"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MillracePolicyMissesTopic"}', value: 1}

  - name: an application leaks connections
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_refused_connections_total{instance="a"}', values: 0+5x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="MillraceConnectionsRefused", instance="a"}', value: 1}

  - name: a group's filters differ for longer than a deploy
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{instance="a", kind="filters_differ"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="MillraceOffsetShared"}', value: 1}

  - name: a dead node does not hide a second failed scrape
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="b"}', values: 0x10}
      - {series: 'up{job="millrace", instance="c"}', values: 0x10}
      - {series: 'millrace_member_up{instance="a", node="c"}', values: 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="MillraceNodeDown", node="c"}', value: 1}
          - {labels: '{alertname="MillraceScrapeFailed", instance="b"}', value: 1}
          - {labels: '{alertname="MillraceScrapeFailed", instance="c"}', value: 1}

  - name: the pods of one release are gone, and then those of the other
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", cluster="x", instance="a"}', values: 1 1 stale}
      - {series: 'up{job="millrace", cluster="y", instance="d"}', values: 1x10 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="MillraceAbsent", cluster="x"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MillraceAbsent", cluster="x"}', value: 1}
          - {labels: '{alertname="MillraceAbsent", cluster="y"}', value: 1}

  - name: targets without the label cluster are gone, and return with it
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1 1 stale}
      - {series: 'up{job="millrace", cluster="x", instance="a"}', values: _x10 1x10}
    alert_rule_test:
      - alertname: MillraceAbsent
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus finds no node of Millrace.
              description: Check that the pods exist, and that Prometheus discovers them.
      - {alertname: MillraceAbsent, eval_time: 15m}

  - name: expired messages fire for an hour, and a new leader with the same count does not fire again
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x120}
      - {series: 'millrace_consumer_expired_messages_total{instance="a", reference="app"}', values: 7x80 stale}
      - {series: 'millrace_consumer_expired_messages_total{instance="b", reference="app"}', values: _x81 7x20 9x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: &expired [{labels: '{alertname="MillraceUnreadMessagesExpired"}', value: 1}]}
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 110m, exp_samples: *expired}

  - name: streams lose quorum but keep their leaders, and logins by token fail
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x10}
      - {series: 'millrace_problems{cluster="x", instance="a", kind="stream_stuck"}', values: 1x10}
      - {series: 'millrace_problems{cluster="y", instance="b", kind="stream_no_majority"}', values: 1x10}
      - {series: 'millrace_problems{cluster="z", instance="c", kind="oauth_no_keys"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="MillraceStreamWithoutQuorum", cluster="x"}', value: 1}
          - {labels: '{alertname="MillraceStreamWithoutQuorum", cluster="y"}', value: 1}
          - {labels: '{alertname="MillraceCriticalProblem", cluster="z"}', value: 1}

  - name: quiet streams are briefly behind, one after another
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x12}
      - {series: 'millrace_stream_replica_behind_chunks{instance="a", stream="s0", node="c"}', values: 1 2 3 0x12}
      - {series: 'millrace_stream_replica_behind_chunks{instance="a", stream="s1", node="c"}', values: 0x2 1 2 3 0x12}
      - {series: 'millrace_stream_replica_behind_chunks{instance="a", stream="s2", node="c"}', values: 0x5 1 2 3 0x12}
      - {series: 'millrace_stream_replica_behind_chunks{instance="a", stream="s3", node="c"}', values: 0x8 1 2 3 0x12}
    promql_expr_test:
      - expr: *firing
        eval_time: 11m

  - name: a standby stays without a feed, while another one only passes through a switch
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x20}
      - {series: 'millrace_mirrors{cluster="x", instance="a", state="detached"}', values: 2x20}
      - {series: 'millrace_mirror_lag_seconds{cluster="x", instance="a"}', values: 0+60x20}
      - {series: 'millrace_mirrors{cluster="y", instance="b", state="detached"}', values: 0x10 2x5 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="MillraceMirrorDetached", cluster="x"}', value: 1}]}
