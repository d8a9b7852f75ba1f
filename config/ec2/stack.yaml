# docs/operating/ec2.md shows how to create and delete this stack, and says what has been tested.
# The stack's name becomes the name of the EKS cluster and the prefix of the image repositories, so use lower case.
AWSTemplateFormatVersion: "2010-09-09"
Description: An EKS cluster for Fairlead over three zones, with image repositories and a bucket for backups

Parameters:
  Zones:
    Type: List<AWS::EC2::AvailabilityZone::Name>
    Description: Three different availability zones that support EKS
  AdminCidr:
    Type: String
    Description: The public addresses that may reach the Kubernetes API, such as 203.0.113.7/32
    AllowedPattern: '^(\d{1,3}\.){3}\d{1,3}/([89]|[12]\d|3[0-2])$'
    ConstraintDescription: must be an IPv4 range with a prefix length from 8 to 32, such as 203.0.113.7/32
  NetworkPrefix:
    Type: String
    Default: "10.0"
    Description: The first two numbers of the VPC's /16 address range
    AllowedPattern: '^10\.(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$'
    ConstraintDescription: must be from 10.0 to 10.255
  KubernetesVersion:
    Type: String
    Default: "1.36"
    Description: A Kubernetes version that EKS supports
  InstanceType:
    Type: String
    Default: m6i.large
    Description: The type of the nodes, which must have x86-64 processors
  NodesPerZone:
    Type: Number
    Default: 1
    MinValue: 1
    MaxValue: 10
    Description: The number of nodes in each zone
  Namespace:
    Type: String
    Default: fairlead
    Description: The Kubernetes namespace whose service account fairlead-backup may use the bucket

Resources:
  # The network. Nodes, pods and the load balancer have only private addresses. Each zone has its own NAT gateway, so
  # that the other zones can still pull images and obtain credentials if one zone fails.
  Vpc:
    Type: AWS::EC2::VPC
    Properties:
      CidrBlock: !Sub ${NetworkPrefix}.0.0/16
      EnableDnsSupport: true
      EnableDnsHostnames: true
      Tags: [{Key: Name, Value: !Ref AWS::StackName}]
  InternetGateway:
    Type: AWS::EC2::InternetGateway
  InternetGatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties: {VpcId: !Ref Vpc, InternetGatewayId: !Ref InternetGateway}
  PublicRouteTable:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Vpc}
  PublicRoute:
    Type: AWS::EC2::Route
    DependsOn: InternetGatewayAttachment
    Properties: {RouteTableId: !Ref PublicRouteTable, DestinationCidrBlock: 0.0.0.0/0, GatewayId: !Ref InternetGateway}

  PublicSubnetA:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      AvailabilityZone: !Select [0, !Ref Zones]
      CidrBlock: !Sub ${NetworkPrefix}.0.0/24
  PublicSubnetRoutingA:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref PublicSubnetA, RouteTableId: !Ref PublicRouteTable}
  NatAddressA:
    Type: AWS::EC2::EIP
    DependsOn: InternetGatewayAttachment
    Properties: {Domain: vpc}
  NatGatewayA:
    Type: AWS::EC2::NatGateway
    DependsOn: [PublicRoute, PublicSubnetRoutingA]
    Properties: {SubnetId: !Ref PublicSubnetA, AllocationId: !GetAtt NatAddressA.AllocationId}
  PrivateSubnetA:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      AvailabilityZone: !Select [0, !Ref Zones]
      CidrBlock: !Sub ${NetworkPrefix}.32.0/19
      Tags: [{Key: kubernetes.io/role/internal-elb, Value: "1"}]
  PrivateRouteTableA:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Vpc}
  PrivateRouteA:
    Type: AWS::EC2::Route
    Properties: {RouteTableId: !Ref PrivateRouteTableA, DestinationCidrBlock: 0.0.0.0/0, NatGatewayId: !Ref NatGatewayA}
  PrivateSubnetRoutingA:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref PrivateSubnetA, RouteTableId: !Ref PrivateRouteTableA}

  PublicSubnetB:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      AvailabilityZone: !Select [1, !Ref Zones]
      CidrBlock: !Sub ${NetworkPrefix}.1.0/24
  PublicSubnetRoutingB:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref PublicSubnetB, RouteTableId: !Ref PublicRouteTable}
  NatAddressB:
    Type: AWS::EC2::EIP
    DependsOn: InternetGatewayAttachment
    Properties: {Domain: vpc}
  NatGatewayB:
    Type: AWS::EC2::NatGateway
    DependsOn: [PublicRoute, PublicSubnetRoutingB]
    Properties: {SubnetId: !Ref PublicSubnetB, AllocationId: !GetAtt NatAddressB.AllocationId}
  PrivateSubnetB:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      AvailabilityZone: !Select [1, !Ref Zones]
      CidrBlock: !Sub ${NetworkPrefix}.64.0/19
      Tags: [{Key: kubernetes.io/role/internal-elb, Value: "1"}]
  PrivateRouteTableB:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Vpc}
  PrivateRouteB:
    Type: AWS::EC2::Route
    Properties: {RouteTableId: !Ref PrivateRouteTableB, DestinationCidrBlock: 0.0.0.0/0, NatGatewayId: !Ref NatGatewayB}
  PrivateSubnetRoutingB:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref PrivateSubnetB, RouteTableId: !Ref PrivateRouteTableB}

  PublicSubnetC:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      AvailabilityZone: !Select [2, !Ref Zones]
      CidrBlock: !Sub ${NetworkPrefix}.2.0/24
  PublicSubnetRoutingC:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref PublicSubnetC, RouteTableId: !Ref PublicRouteTable}
  NatAddressC:
    Type: AWS::EC2::EIP
    DependsOn: InternetGatewayAttachment
    Properties: {Domain: vpc}
  NatGatewayC:
    Type: AWS::EC2::NatGateway
    DependsOn: [PublicRoute, PublicSubnetRoutingC]
    Properties: {SubnetId: !Ref PublicSubnetC, AllocationId: !GetAtt NatAddressC.AllocationId}
  PrivateSubnetC:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      AvailabilityZone: !Select [2, !Ref Zones]
      CidrBlock: !Sub ${NetworkPrefix}.96.0/19
      Tags: [{Key: kubernetes.io/role/internal-elb, Value: "1"}]
  PrivateRouteTableC:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Vpc}
  PrivateRouteC:
    Type: AWS::EC2::Route
    Properties: {RouteTableId: !Ref PrivateRouteTableC, DestinationCidrBlock: 0.0.0.0/0, NatGatewayId: !Ref NatGatewayC}
  PrivateSubnetRoutingC:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref PrivateSubnetC, RouteTableId: !Ref PrivateRouteTableC}

  # Backups and image layers bypass the NAT gateways, which charge for each gigabyte.
  S3Endpoint:
    Type: AWS::EC2::VPCEndpoint
    Properties:
      VpcId: !Ref Vpc
      VpcEndpointType: Gateway
      ServiceName: !Sub com.amazonaws.${AWS::Region}.s3
      RouteTableIds: [!Ref PrivateRouteTableA, !Ref PrivateRouteTableB, !Ref PrivateRouteTableC]

  # The Kubernetes cluster. The identity that creates the stack becomes its administrator.
  ClusterRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: eks.amazonaws.com}, Action: "sts:AssumeRole"}]
      ManagedPolicyArns:
        - !Sub arn:${AWS::Partition}:iam::aws:policy/AmazonEKSClusterPolicy
  Cluster:
    Type: AWS::EKS::Cluster
    Properties:
      Name: !Ref AWS::StackName
      Version: !Ref KubernetesVersion
      RoleArn: !GetAtt ClusterRole.Arn
      AccessConfig: {AuthenticationMode: API, BootstrapClusterCreatorAdminPermissions: true}
      BootstrapSelfManagedAddons: false
      ResourcesVpcConfig:
        SubnetIds: [!Ref PrivateSubnetA, !Ref PrivateSubnetB, !Ref PrivateSubnetC]
        EndpointPrivateAccess: true
        EndpointPublicAccess: true
        PublicAccessCidrs: [!Ref AdminCidr]
  NetworkAddon:
    Type: AWS::EKS::Addon
    Properties:
      ClusterName: !Ref Cluster
      AddonName: vpc-cni
      # Without this setting, EKS ignores the NetworkPolicy that protects the port between the brokers.
      ConfigurationValues: '{"enableNetworkPolicy": "true"}'
  ProxyAddon:
    Type: AWS::EKS::Addon
    Properties: {ClusterName: !Ref Cluster, AddonName: kube-proxy}
  PodIdentityAddon:
    Type: AWS::EKS::Addon
    Properties: {ClusterName: !Ref Cluster, AddonName: eks-pod-identity-agent}
  DnsAddon:
    Type: AWS::EKS::Addon
    DependsOn: [NodeGroupA, NodeGroupB, NodeGroupC]
    Properties: {ClusterName: !Ref Cluster, AddonName: coredns}

  # The nodes. They have no SSH key, and their security group admits only the cluster itself.
  NodeRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: "sts:AssumeRole"}]
      ManagedPolicyArns:
        - !Sub arn:${AWS::Partition}:iam::aws:policy/AmazonEKSWorkerNodePolicy
        - !Sub arn:${AWS::Partition}:iam::aws:policy/AmazonEKS_CNI_Policy
        - !Sub arn:${AWS::Partition}:iam::aws:policy/AmazonEC2ContainerRegistryPullOnly
  NodeTemplate:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateData:
        # A change here is a rolling update. In the node groups, it would replace all three and ignore disruption budgets.
        InstanceType: !Ref InstanceType
        # IMDSv2 with one hop keeps the node's credentials from all pods that do not use the host's network.
        MetadataOptions: {HttpTokens: required, HttpPutResponseHopLimit: 1}
        BlockDeviceMappings:
          - {DeviceName: /dev/xvda, Ebs: {VolumeType: gp3, VolumeSize: 20, Encrypted: true}}
  # An EBS volume cannot leave its zone. With one group per zone, a failed node is replaced where its volumes are.
  # Each group depends on the previous one, so that an update of the stack changes one zone at a time.
  NodeGroupA:
    Type: AWS::EKS::Nodegroup
    DependsOn: [NetworkAddon, ProxyAddon, PodIdentityAddon, PrivateRouteA, PrivateSubnetRoutingA]
    Properties:
      ClusterName: !Ref Cluster
      Subnets: [!Ref PrivateSubnetA]
      NodeRole: !GetAtt NodeRole.Arn
      Version: !Ref KubernetesVersion
      AmiType: AL2023_x86_64_STANDARD
      LaunchTemplate: {Id: !Ref NodeTemplate, Version: !GetAtt NodeTemplate.LatestVersionNumber}
      ScalingConfig: {MinSize: !Ref NodesPerZone, DesiredSize: !Ref NodesPerZone, MaxSize: !Ref NodesPerZone}
  NodeGroupB:
    Type: AWS::EKS::Nodegroup
    DependsOn: [NodeGroupA, PrivateRouteB, PrivateSubnetRoutingB]
    Properties:
      ClusterName: !Ref Cluster
      Subnets: [!Ref PrivateSubnetB]
      NodeRole: !GetAtt NodeRole.Arn
      Version: !Ref KubernetesVersion
      AmiType: AL2023_x86_64_STANDARD
      LaunchTemplate: {Id: !Ref NodeTemplate, Version: !GetAtt NodeTemplate.LatestVersionNumber}
      ScalingConfig: {MinSize: !Ref NodesPerZone, DesiredSize: !Ref NodesPerZone, MaxSize: !Ref NodesPerZone}
  NodeGroupC:
    Type: AWS::EKS::Nodegroup
    DependsOn: [NodeGroupB, PrivateRouteC, PrivateSubnetRoutingC]
    Properties:
      ClusterName: !Ref Cluster
      Subnets: [!Ref PrivateSubnetC]
      NodeRole: !GetAtt NodeRole.Arn
      Version: !Ref KubernetesVersion
      AmiType: AL2023_x86_64_STANDARD
      LaunchTemplate: {Id: !Ref NodeTemplate, Version: !GetAtt NodeTemplate.LatestVersionNumber}
      ScalingConfig: {MinSize: !Ref NodesPerZone, DesiredSize: !Ref NodesPerZone, MaxSize: !Ref NodesPerZone}

  # The EBS CSI driver. It may manage only this cluster's volumes, and may not take snapshots.
  VolumeRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: pods.eks.amazonaws.com}
            Action: ["sts:AssumeRole", "sts:TagSession"]
            Condition:
              StringEquals:
                aws:RequestTag/eks-cluster-name: !Ref AWS::StackName
                aws:RequestTag/kubernetes-namespace: kube-system
                aws:RequestTag/kubernetes-service-account: ebs-csi-controller-sa
      Policies:
        - PolicyName: volumes
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: Read
                Effect: Allow
                Action:
                  - ec2:DescribeAvailabilityZones
                  - ec2:DescribeInstances
                  - ec2:DescribeInstanceTypes
                  - ec2:DescribeVolumes
                  - ec2:DescribeVolumesModifications
                  - ec2:DescribeVolumeStatus
                Resource: "*"
              - Sid: CreateOwnVolumes
                Effect: Allow
                Action: ec2:CreateVolume
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:volume/*
                Condition:
                  StringEquals:
                    aws:RequestTag/ebs.csi.aws.com/cluster-name: !Ref AWS::StackName
              - Sid: TagNewVolumes
                Effect: Allow
                Action: ec2:CreateTags
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:volume/*
                Condition:
                  StringEquals:
                    ec2:CreateAction: CreateVolume
              - Sid: ChangeOwnVolumes
                Effect: Allow
                Action:
                  - ec2:AttachVolume
                  - ec2:DeleteVolume
                  - ec2:DetachVolume
                  - ec2:ModifyVolume
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:volume/*
                Condition:
                  StringEquals:
                    aws:ResourceTag/ebs.csi.aws.com/cluster-name: !Ref AWS::StackName
              - Sid: AttachToOwnNodes
                Effect: Allow
                Action:
                  - ec2:AttachVolume
                  - ec2:DetachVolume
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:instance/*
                Condition:
                  StringEquals:
                    aws:ResourceTag/eks:cluster-name: !Ref AWS::StackName
  VolumeAddon:
    Type: AWS::EKS::Addon
    DependsOn: DnsAddon
    Properties:
      ClusterName: !Ref Cluster
      AddonName: aws-ebs-csi-driver
      PodIdentityAssociations: [{ServiceAccount: ebs-csi-controller-sa, RoleArn: !GetAtt VolumeRole.Arn}]

  # The AWS Load Balancer Controller, which you install with Helm. It may create only internal Network Load Balancers.
  LoadBalancerRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: pods.eks.amazonaws.com}
            Action: ["sts:AssumeRole", "sts:TagSession"]
            Condition:
              StringEquals:
                aws:RequestTag/eks-cluster-name: !Ref AWS::StackName
                aws:RequestTag/kubernetes-namespace: kube-system
                aws:RequestTag/kubernetes-service-account: aws-load-balancer-controller
      Policies:
        - PolicyName: load-balancers
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: Read
                Effect: Allow
                Action:
                  - ec2:DescribeAccountAttributes
                  - ec2:DescribeAddresses
                  - ec2:DescribeAvailabilityZones
                  - ec2:DescribeInstances
                  - ec2:DescribeInternetGateways
                  - ec2:DescribeNetworkInterfaces
                  - ec2:DescribeRouteTables
                  - ec2:DescribeSecurityGroups
                  - ec2:DescribeSubnets
                  - ec2:DescribeTags
                  - ec2:DescribeVpcs
                  - ec2:GetSecurityGroupsForVpc
                  - elasticloadbalancing:Describe*
                Resource: "*"
              - Sid: CreateTheFirstLoadBalancerOfTheAccount
                Effect: Allow
                Action: iam:CreateServiceLinkedRole
                Resource: !Sub arn:${AWS::Partition}:iam::${AWS::AccountId}:role/aws-service-role/*
                Condition:
                  StringEquals:
                    iam:AWSServiceName: elasticloadbalancing.amazonaws.com
              - Sid: CreateSecurityGroupsInTheVpc
                Effect: Allow
                Action: ec2:CreateSecurityGroup
                Resource:
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:vpc/${Vpc}
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:security-group/*
              - Sid: TagNewSecurityGroups
                Effect: Allow
                Action: ec2:CreateTags
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:security-group/*
                Condition:
                  StringEquals:
                    ec2:CreateAction: CreateSecurityGroup
              - Sid: ChangeOwnSecurityGroups
                Effect: Allow
                Action:
                  - ec2:CreateTags
                  - ec2:DeleteSecurityGroup
                  - ec2:DeleteTags
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:security-group/*
                Condition:
                  StringEquals:
                    aws:ResourceTag/elbv2.k8s.aws/cluster: !Ref AWS::StackName
              # This includes the security group of the nodes, which must admit the load balancer.
              - Sid: ChangeRulesInTheVpc
                Effect: Allow
                Action:
                  - ec2:AuthorizeSecurityGroupIngress
                  - ec2:RevokeSecurityGroupIngress
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:security-group/*
                Condition:
                  StringEquals:
                    ec2:Vpc: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:vpc/${Vpc}
              - Sid: CreateInternalLoadBalancers
                Effect: Allow
                Action: elasticloadbalancing:CreateLoadBalancer
                Resource: !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:loadbalancer/net/*
                Condition:
                  StringEquals:
                    aws:RequestTag/elbv2.k8s.aws/cluster: !Ref AWS::StackName
                    elasticloadbalancing:Scheme: internal
              - Sid: CreateTargetGroups
                Effect: Allow
                Action: elasticloadbalancing:CreateTargetGroup
                Resource: !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:targetgroup/*
                Condition:
                  StringEquals:
                    aws:RequestTag/elbv2.k8s.aws/cluster: !Ref AWS::StackName
              - Sid: TagNewResources
                Effect: Allow
                Action: elasticloadbalancing:AddTags
                Resource:
                  - !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:listener/net/*
                  - !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:loadbalancer/net/*
                  - !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:targetgroup/*
                Condition:
                  StringEquals:
                    elasticloadbalancing:CreateAction: [CreateListener, CreateLoadBalancer, CreateTargetGroup]
              - Sid: ChangeOwnResources
                Effect: Allow
                Action:
                  - elasticloadbalancing:AddTags
                  - elasticloadbalancing:CreateListener
                  - elasticloadbalancing:DeleteListener
                  - elasticloadbalancing:DeleteLoadBalancer
                  - elasticloadbalancing:DeleteTargetGroup
                  - elasticloadbalancing:DeregisterTargets
                  - elasticloadbalancing:ModifyListener
                  - elasticloadbalancing:ModifyListenerAttributes
                  - elasticloadbalancing:ModifyLoadBalancerAttributes
                  - elasticloadbalancing:ModifyTargetGroup
                  - elasticloadbalancing:ModifyTargetGroupAttributes
                  - elasticloadbalancing:RegisterTargets
                  - elasticloadbalancing:RemoveTags
                  - elasticloadbalancing:SetIpAddressType
                  - elasticloadbalancing:SetSecurityGroups
                  - elasticloadbalancing:SetSubnets
                Resource:
                  - !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:listener/net/*
                  - !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:loadbalancer/net/*
                  - !Sub arn:${AWS::Partition}:elasticloadbalancing:${AWS::Region}:${AWS::AccountId}:targetgroup/*
                Condition:
                  StringEquals:
                    aws:ResourceTag/elbv2.k8s.aws/cluster: !Ref AWS::StackName
  LoadBalancerIdentity:
    Type: AWS::EKS::PodIdentityAssociation
    Properties:
      ClusterName: !Ref Cluster
      Namespace: kube-system
      ServiceAccount: aws-load-balancer-controller
      RoleArn: !GetAtt LoadBalancerRole.Arn

  # The images. A tag cannot be overwritten, because a node does not pull a tag again that it already has.
  BrokerRepository:
    Type: AWS::ECR::Repository
    Properties:
      RepositoryName: !Sub ${AWS::StackName}/fairlead
      ImageTagMutability: IMMUTABLE
      EmptyOnDelete: true
  OperatorRepository:
    Type: AWS::ECR::Repository
    Properties:
      RepositoryName: !Sub ${AWS::StackName}/fairlead-operator
      ImageTagMutability: IMMUTABLE
      EmptyOnDelete: true

  # The backups. Deleting the stack keeps them.
  BackupBucket:
    Type: AWS::S3::Bucket
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      BucketEncryption:
        ServerSideEncryptionConfiguration: [{ServerSideEncryptionByDefault: {SSEAlgorithm: AES256}}]
      PublicAccessBlockConfiguration:
        {BlockPublicAcls: true, BlockPublicPolicy: true, IgnorePublicAcls: true, RestrictPublicBuckets: true}
      # BackupRole cannot delete versions, so a deleted or overwritten backup can be recovered for 14 days.
      VersioningConfiguration: {Status: Enabled}
      LifecycleConfiguration:
        Rules:
          # Backups use no multipart uploads, but tools that copy them do, and S3 charges for abandoned parts.
          - {Status: Enabled, AbortIncompleteMultipartUpload: {DaysAfterInitiation: 2}}
          - {Status: Enabled, NoncurrentVersionExpiration: {NoncurrentDays: 14}, ExpiredObjectDeleteMarker: true}
  BackupBucketPolicy:
    Type: AWS::S3::BucketPolicy
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      Bucket: !Ref BackupBucket
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: RequireTls
            Effect: Deny
            Principal: "*"
            Action: s3:*
            Resource: [!GetAtt BackupBucket.Arn, !Sub "${BackupBucket.Arn}/*"]
            Condition: {Bool: {"aws:SecureTransport": "false"}}
  BackupRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: pods.eks.amazonaws.com}
            Action: ["sts:AssumeRole", "sts:TagSession"]
            Condition:
              StringEquals:
                aws:RequestTag/eks-cluster-name: !Ref AWS::StackName
                aws:RequestTag/kubernetes-namespace: !Ref Namespace
                aws:RequestTag/kubernetes-service-account: fairlead-backup
      Policies:
        - PolicyName: backups
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Sid: ListBackups
                Effect: Allow
                Action: s3:ListBucket
                Resource: !GetAtt BackupBucket.Arn
              - Sid: WriteReadAndExpireBackups
                Effect: Allow
                Action:
                  - s3:AbortMultipartUpload
                  - s3:DeleteObject
                  - s3:GetObject
                  - s3:PutObject
                Resource: !Sub ${BackupBucket.Arn}/*
  BackupIdentity:
    Type: AWS::EKS::PodIdentityAssociation
    Properties:
      ClusterName: !Ref Cluster
      Namespace: !Ref Namespace
      ServiceAccount: fairlead-backup
      RoleArn: !GetAtt BackupRole.Arn

Outputs:
  ImageAddress:
    Description: The address for `cargo xtask image --push`
    Value: !Sub ${AWS::AccountId}.dkr.ecr.${AWS::Region}.${AWS::URLSuffix}/${AWS::StackName}
  VpcId:
    Description: The VPC, for the load balancer controller
    Value: !Ref Vpc
  BackupBucket:
    Description: The bucket for backups
    Value: !Ref BackupBucket
