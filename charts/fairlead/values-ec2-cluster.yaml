# Three brokers in three zones of Amazon EC2. docs/operating/ec2.md shows how to use these values, and says what has been
# tested. They require the EBS CSI driver and the AWS Load Balancer Controller.

storageClass:
  # values-ec2.yaml uses another name, because the fields of an existing StorageClass cannot be changed.
  name: fairlead-gp3-retained
  provisioner: ebs.csi.aws.com
  parameters:
    type: gp3
    encrypted: "true"
  # A volume survives the deletion of its claim or its namespace.
  reclaimPolicy: Retain

cluster:
  enabled: true
  spec:
    replicas: 3
    storage: {size: 50Gi, className: fairlead-gp3-retained}
    resources:
      requests: {cpu: 500m, memory: 2Gi}
      limits: {memory: 2Gi}
    # The load balancer keeps sending new clients to a stopping pod for about two minutes.
    config: {timeouts: {leave: 120 s}}
    podOverlay: {spec: {terminationGracePeriodSeconds: 180}}
    # This Service has only the AMQP ports. The HTTP API stays inside the Kubernetes cluster.
    externalService:
      loadBalancerClass: service.k8s.aws/nlb
      annotations:
        service.beta.kubernetes.io/aws-load-balancer-scheme: internal
        # Send traffic directly to the pods, in any zone.
        service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
        service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
        # Keep the address of each client, and let a stopping broker close its own connections.
        service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: >-
          preserve_client_ip.enabled=true,target_health_state.unhealthy.connection_termination.enabled=false
        # The load balancer checks this port of each pod, but does not forward clients to it.
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-protocol: http
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-port: "15672"
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-path: /health/ready
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-interval: "5"
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-timeout: "4"
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-healthy-threshold: "2"
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-unhealthy-threshold: "2"
      overlay:
        spec:
          # The clients that may connect. This is the default range of the VPC in config/ec2/stack.yaml.
          loadBalancerSourceRanges: [10.0.0.0/16]
    placement:
      # A volume ties its pod to the zone in which it first ran, so a pod waits instead of sharing a zone.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {app.kubernetes.io/name: fairlead, app.kubernetes.io/component: broker}}
          matchLabelKeys: [app.kubernetes.io/instance]
