# A broker on Amazon EC2 (EKS, or Kubernetes of your own): helm install fairlead charts/fairlead -f charts/fairlead/values-ec2.yaml ...
# NOT TRIED ON EC2 YET. It needs the EBS CSI driver for volumes, and the AWS Load Balancer Controller for clients from
# outside of the cluster.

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
        # Reachable within the VPC only: without spec.tls, passwords and messages cross the network in clear. The HTTP port is on it too.
        service.beta.kubernetes.io/aws-load-balancer-scheme: internal
        # Straight to the pod, in whichever zone it runs.
        service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
        service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-protocol: http
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-port: "15672"
        service.beta.kubernetes.io/aws-load-balancer-healthcheck-path: /health/ready
    placement:
      # A volume lies in one zone, and its pod starts there only: it is made in the zone that the pod is first given.
      # Brokers of several clusters are spread over the zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: fairlead}}
