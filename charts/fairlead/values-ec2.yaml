# A broker on Amazon EC2 (EKS or self-managed Kubernetes):
#   helm install fairlead charts/fairlead -f charts/fairlead/values-ec2.yaml ...
# NOT YET TESTED ON EC2. These values require the EBS CSI driver for volumes, and the AWS Load Balancer Controller for
# clients outside the Kubernetes cluster.
# For a new installation, prefer values-ec2-cluster.yaml. docs/operating/ec2-operations.md compares the two files.

storageClass:
  name: fairlead-gp3
  provisioner: ebs.csi.aws.com
  parameters:
    type: gp3
    encrypted: "true"

cluster:
  enabled: true
  spec:
    storage: {size: 50Gi, className: fairlead-gp3}
    service:
      type: LoadBalancer
      loadBalancerClass: service.k8s.aws/nlb
      annotations:
        # The load balancer is reachable only within the VPC, because passwords and messages are unencrypted without
        # spec.tls. It also exposes the HTTP port.
        service.beta.kubernetes.io/aws-load-balancer-scheme: internal
        # Send traffic directly to the pod, in any zone.
        service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
        service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
        # Otherwise all clients of a zone share one address, and so one limit on failed logins.
        service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: preserve_client_ip.enabled=true
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-protocol: http
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-port: "15672"
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-path: /health/ready
    placement:
      # The volume is created in the zone where the pod is first scheduled, and the pod then always runs in that zone.
      # This constraint spreads the brokers of different BrokerClusters across zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: fairlead}}
